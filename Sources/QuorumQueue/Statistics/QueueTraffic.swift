/// Messages that a queue's machine has seen come and go since this process has it: for rates, and no part of the state.
public struct QueueTraffic: Hashable, Sendable {
    /// Published to the queue, those included that it refused.
    public var published: UInt64 = 0
    /// Given to consumers and to `basic.get`.
    public var delivered: UInt64 = 0
    /// Given out again, of those.
    public var redelivered: UInt64 = 0
    /// Of the delivered ones, those that went to consumers that do not acknowledge.
    public var toAutoAckConsumers: UInt64 = 0
    /// Those that were taken by `basic.get` with acknowledgement.
    public var gets: UInt64 = 0
    /// Those that were taken by `basic.get` without.
    public var autoAckGets: UInt64 = 0
    /// Requests of `basic.get` that found no message.
    public var emptyGets: UInt64 = 0
    /// Acknowledged, by a client or automatically.
    public var acknowledged: UInt64 = 0
    /// Of those, by a client.
    public var manuallyAcknowledged: UInt64 = 0
    /// Gone in other ways; `endings` has them by kind.
    public var ended: UInt64 = 0
    /// What became of those.
    public var endings = QueueEndings()

    /// Given to consumers that acknowledge.
    public var toConsumers: UInt64 { delivered &- toAutoAckConsumers &- gets &- autoAckGets }

    /// Nothing yet.
    public init() {}
}
