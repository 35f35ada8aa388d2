/// Hides the configuration's contents, because it holds passwords and libraries may log the values passed to them.
extension ServerConfiguration: CustomStringConvertible, CustomReflectable {
    package var description: String { "configuration of \(nodeName)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}
