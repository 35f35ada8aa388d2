package import Primitives

/// A notice that a command sends to the running measurements just before it injects or repairs a fault.
package struct Announcement: Codable, Sendable {
    package enum Kind: String, Codable, Sendable {
        /// An instantaneous fault, such as a kill.
        case fault
        /// A fault that lasts until its `end`, or until `heal`.
        case lastingFault = "lasting-fault"
        /// The end of the lasting fault with the same text.
        case end
        case repair
        case heal
        /// A user's label for an event that no Warren command caused.
        case mark
    }

    package static let textLimit = 200

    package let kind: Kind
    package let text: String
    /// The node that a fault takes down, or that a repair starts.
    package let node: Int?
    /// Nanoseconds of the monotonic clock, which all processes of a machine share.
    private let nanoseconds: UInt64

    package init(_ kind: Kind, _ text: String, node: Int? = nil, at time: Instant) {
        self.kind = kind
        self.text = text
        self.node = node
        nanoseconds = time.nanoseconds
    }

    package var time: Instant { Instant(nanoseconds: nanoseconds) }
    package var isRepair: Bool { kind == .end || kind == .repair || kind == .heal }
    package var description: String { kind == .end ? "end of \(text)" : text }
}
