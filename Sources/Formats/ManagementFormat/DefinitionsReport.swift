/// The answer of an import of definitions, and of `/api/warren/definitions/check`.
package struct DefinitionsReport: Codable, Sendable {
    /// Items that are stored for the next export but have no effect.
    package var kept: [String]
    package var skipped: [String]

    package init(kept: [String], skipped: [String]) { (self.kept, self.skipped) = (kept, skipped) }
}
