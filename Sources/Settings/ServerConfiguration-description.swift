/// Libraries log what they are given, and this holds passwords.
extension ServerConfiguration: CustomStringConvertible, CustomReflectable {
    /// Whose configuration it is, and nothing of it.
    package var description: String { "configuration of \(nodeName)" }
    /// Nothing.
    package var customMirror: Mirror { Mirror(self, children: []) }
}
