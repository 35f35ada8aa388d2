/// What is wrong with a configuration; one line that names file, line, key and what is allowed.
public struct ConfigurationError: Error, Hashable, CustomStringConvertible {
    /// The whole line.
    public let description: String

    /// An error with its line.
    public init(_ description: String) { self.description = description }
}
