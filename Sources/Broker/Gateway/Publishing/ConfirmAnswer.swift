package enum PublishOutcome: Hashable, Sendable {
    package enum Reason: UInt8, Hashable, Sendable, CaseIterable, CustomStringConvertible {
        /// A target queue is at its length limit and rejects publishes.
        case queueFull = 1
        /// A target queue was deleted before it confirmed the message.
        case queueDeleted
        /// This node knows no matching queue and could not verify that its metadata is current.
        case unavailable
        /// This node may have routed the message without a binding that had already been acknowledged.
        case staleRoute

        package var description: String {
            switch self {
            case .queueFull: "a queue is full"
            case .queueDeleted: "a queue was deleted before it stored the message"
            case .unavailable: "this node knows no matching queue and the metadata leader did not respond"
            case .staleRoute: "the bindings changed while this node was cut off from the cluster"
            }
        }
    }

    /// Every target queue that still exists has stored the message, or it was sent on as a direct reply.
    case stored
    /// No queue matches the message, or all matching queues were deleted before they confirmed it.
    case unroutable
    /// The message may be missing from a target queue. Other target queues may have stored it.
    case refused(Reason)

    /// Whether AMQP 0-9-1 reports this outcome with `basic.ack` rather than `basic.nack`.
    package var isAck: Bool {
        if case .refused = self { false } else { true }
    }

    /// Keeps the worse of two targets' outcomes. A deletion is the worst, because the message may need a new route.
    package mutating func combine(with other: PublishOutcome) {
        if self == .unroutable || isAck && !other.isAck || other == .refused(.queueDeleted) { self = other }
    }
}

/// The outcome of consecutive publishes of one channel. Every publish is in the range of exactly one answer.
package struct ConfirmAnswer: Hashable, Sendable {
    /// The publish numbers, which start at 1. Answers arrive in the order of completion, not of these numbers.
    package var tags: ClosedRange<UInt64>
    package var outcome: PublishOutcome
    /// Whether this answer covers every publish up to `tag`. False for a single publish that covers no earlier answer.
    package var multiple = false
    /// Whether the next answer of the same ``PublishConfirms/take(_:)`` call is cumulative and has the same `isAck`.
    /// A protocol that knows only cumulative acks and nacks can skip this answer.
    package var isCoveredByNext = false

    package var tag: UInt64 { tags.upperBound }
    package var isAck: Bool { outcome.isAck }
}
