/// A queue's message counters since this process created or restored its machine. Used for rates, and not replicated.
public struct QueueTraffic: Hashable, Sendable {
    /// Messages published to the queue, including those that it rejected.
    public var published: UInt64 = 0
    /// The part of `published` that a full queue rejected.
    public var refused: UInt64 = 0
    /// Messages delivered to consumers or by `basic.get`.
    public var delivered: UInt64 = 0
    /// The part of `delivered` that was redelivered.
    public var redelivered: UInt64 = 0
    /// The part of `delivered` that went to auto-ack consumers.
    public var toAutoAckConsumers: UInt64 = 0
    /// Messages fetched by `basic.get` with manual acknowledgement.
    public var gets: UInt64 = 0
    /// Messages fetched by `basic.get` with automatic acknowledgement.
    public var autoAckGets: UInt64 = 0
    public var emptyGets: UInt64 = 0
    /// Messages acknowledged, by a client or automatically.
    public var acknowledged: UInt64 = 0
    /// The part of `acknowledged` that clients acknowledged explicitly.
    public var manuallyAcknowledged: UInt64 = 0
    /// Messages that were dropped, dead-lettered or purged.
    public var ended: UInt64 = 0
    /// The dropped, dead-lettered and purged messages, by cause.
    public var removals = RemovalCounts()

    /// Messages delivered to consumers with manual acknowledgement.
    public var toConsumers: UInt64 { delivered &- toAutoAckConsumers &- gets &- autoAckGets }

    /// Changes whenever `removals` does.
    public var removalsRevision: UInt64 { ended &+ removals.unchecked }
    /// Messages that the queue stored.
    public var stored: UInt64 { published &- refused }

    public init() {}

    mutating func recordPossibleDuplicates(_ count: Int) { removals.unchecked += UInt64(count) }

    mutating func recordRemoval(_ cause: (inout RemovalCounts) -> Void) {
        ended += 1
        cause(&removals)
    }
}
