import Bench
import ManagementFormat
package import Primitives

/// The longest time for which a client has waited for each kind of answer.
package struct ClientWaits: Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        /// From when a message was due.
        case confirm
        /// From when a message was due until its first delivery.
        case delivery
        /// From the fault until a message that the failed node's consumer held reached another consumer.
        case held
        case connect
        /// The deletion of a replicated queue, and its new declaration.
        case declare
        /// A new binding.
        case bind
        /// A binding that exists, as a client repeats it when it reconnects.
        case rebind
    }

    private var longest: [Kind: Interval] = [:]

    package init() {}

    /// Nil if no client has waited for that.
    package subscript(kind: Kind) -> Interval? { longest[kind] }

    /// The longer of the waits for a confirm and for a delivery.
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
