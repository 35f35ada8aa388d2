/// An invalid configuration. The one-line message names the file, the line, the key and the allowed values.
package struct ConfigurationError: Error, Hashable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
