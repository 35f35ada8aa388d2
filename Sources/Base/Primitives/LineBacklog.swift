/// A bounded queue of lines that wait to be written. Lines that do not fit are dropped and counted.
public struct LineBacklog: Sendable {
    /// The lines to write next.
    public struct Portion: Hashable, Sendable {
        /// Complete lines.
        public var text: [UInt8]
        /// The number of lines that were dropped after `text`.
        public var omitted: Int
    }

    private let limit: Int
    private var text: [UInt8] = []
    private var omitted = 0

    /// - Parameter limit: the maximum number of waiting bytes.
    public init(limit: Int) { self.limit = limit }

    /// Whether there is nothing to write or report.
    public var isEmpty: Bool { text.isEmpty && omitted == 0 }

    /// Adds a line if it fits. After one is dropped, all lines are dropped until `take`, so that there is only one gap.
    public mutating func append(_ line: String) {
        guard omitted == 0, line.utf8.count <= limit - text.count else {
            omitted += 1
            return
        }
        text.append(contentsOf: line.utf8)
    }

    /// Removes and returns all waiting lines.
    public mutating func take() -> Portion {
        defer { self = LineBacklog(limit: limit) }
        return Portion(text: text, omitted: omitted)
    }
}
