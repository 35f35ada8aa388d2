import Gateway
import Hummingbird

/// An item that cannot be imported, in whole or in part.
package struct DefinitionsRefusal: Hashable, Sendable, CustomStringConvertible {
    /// The item's display name, such as `queue 'q' in vhost '/'`.
    package var item: String
    private var reason: String

    package init(_ item: String, _ reason: String) {
        self.item = item
        self.reason = reason
    }

    package init(_ item: String, _ error: any Error) {
        let text =
            switch error {
            case let error as HTTPError: error.body ?? error.status.reasonPhrase
            case let error as Refusal: error.text
            default: "\(error)"
            }
        self.init(item, text.split(whereSeparator: \.isNewline).joined(separator: ": "))
    }

    /// The item and its error, in one line.
    package var description: String {
        if reason.contains(item) { return reason }
        return item.hasPrefix("'") ? "\(item) \(reason)" : "\(item): \(reason)"
    }
}

/// The error for a document with rejected items. Nothing has been imported.
struct DefinitionsRefused: Error, CustomStringConvertible {
    /// The list of refusals is never empty.
    var refusals: [DefinitionsRefusal]

    var description: String {
        let lines = refusals.map(\.description).joined(separator: "; ")
        return refusals.count == 1 ? lines : "\(refusals.count) items cannot be imported: \(lines)"
    }
}
