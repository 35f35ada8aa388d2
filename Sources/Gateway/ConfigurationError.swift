/// What is wrong with a configuration; one line that names file, line, key and what is allowed.
package struct ConfigurationError: Error, Hashable, CustomStringConvertible {
    /// The whole line.
    package let description: String

    /// An error with its line.
    package init(_ description: String) { self.description = description }
}
