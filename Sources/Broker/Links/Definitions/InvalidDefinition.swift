package struct InvalidDefinition: Error, Hashable, CustomStringConvertible {
    /// One line for the user. It never contains a URI or a part of one, because that might be a credential.
    package let description: String

    package init(_ description: String) { self.description = description }
}
