import Bench
import ManagementFormat
package import Primitives

/// The longest time that a client has waited for each kind of response.
package struct ClientWaits: Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        /// From a message's scheduled send time until its confirm.
        case confirm
        /// From a message's scheduled send time until its first delivery.
        case delivery
        /// From the fault until a message that was unacknowledged on the failed node reached another consumer.
        case held
        case connect
        /// Deleting a replicated queue and declaring it again.
        case declare
        /// Adding a binding, or removing it.
        case bind
        /// Repeating an existing binding, as a client does when it reconnects.
        case rebind
    }

    private var longest: [Kind: Interval] = [:]

    package init() {}

    /// Nil if no wait of this kind was recorded.
    package subscript(kind: Kind) -> Interval? { longest[kind] }

    package var forMessage: Interval { max(self[.confirm] ?? .zero, self[.delivery] ?? .zero) }

    package mutating func record(_ wait: Interval, for kind: Kind) { longest[kind] = max(longest[kind] ?? .zero, wait) }

    static func longest(of all: [ClientWaits]) -> ClientWaits {
        var result = ClientWaits()
        for waits in all { result.longest.merge(waits.longest, uniquingKeysWith: max) }
        return result
    }

    var json: JSON {
        .object(Dictionary(uniqueKeysWithValues: Kind.allCases.map { ("\($0.rawValue)_ms", self[$0]?.json ?? .null) }))
    }
}
