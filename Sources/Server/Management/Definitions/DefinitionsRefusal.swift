import Gateway
import Hummingbird

/// An item of definitions that cannot be taken, or not all of it.
package struct DefinitionsRefusal: Hashable, Sendable, CustomStringConvertible {
    /// Such as `queue 'q' in vhost '/'`.
    package var item: String
    private var reason: String

    package init(_ item: String, _ reason: String) {
        self.item = item
        self.reason = reason
    }

    /// What a check of the item threw.
    package init(_ item: String, _ error: any Error) {
        let text =
            switch error {
            case let error as HTTPError: error.body ?? error.status.reasonPhrase
            case let error as Refusal: error.text
            default: "\(error)"
            }
        self.init(item, text.split(whereSeparator: \.isNewline).joined(separator: ": "))
    }

    /// The item and what is wrong with it, in one line.
    package var description: String {
        if reason.contains(item) { return reason }
        return item.hasPrefix("'") ? "\(item) \(reason)" : "\(item): \(reason)"
    }
}

/// Definitions of which something cannot be taken. Nothing of them was.
struct DefinitionsRefused: Error, CustomStringConvertible {
    /// One at least.
    var refusals: [DefinitionsRefusal]

    /// One line that names all.
    var description: String {
        let lines = refusals.map(\.description).joined(separator: "; ")
        return refusals.count == 1 ? lines : "\(refusals.count) items cannot be imported: \(lines)"
    }
}

/// What became of definitions that were taken in.
struct DefinitionsReport: ResponseEncodable {
    /// What is kept for the next export and has no effect.
    var kept: [String]
    /// What was left out.
    var skipped: [String]
}
