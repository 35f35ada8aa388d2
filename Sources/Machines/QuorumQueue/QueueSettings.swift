/// The fixed parameters of a queue's state machine. They must be the same on every replica.
public struct QueueSettings: Hashable, Sendable {
    /// The version of the machine's behaviour that the queue starts with.
    public var version: UInt32
    public var sessionLimit: Int
    /// The maximum number of consumers, including detached ones that still hold messages.
    public var consumerLimit: Int
    /// The prefetch limit of a consumer that does not specify one.
    public var defaultPrefetch: UInt32
    /// The maximum number of command results that a session keeps for answering retransmissions. Beyond it, the oldest
    /// eighth is discarded. A queue client has at most half this many commands in flight.
    public var outcomeLimit: Int

    public init(
        version: UInt32 = 1, sessionLimit: Int = 65_536, consumerLimit: Int = 65_536,
        defaultPrefetch: UInt32 = 2_000, outcomeLimit: Int = 65_536
    ) {
        precondition(sessionLimit > 0 && consumerLimit > 0 && defaultPrefetch > 0 && outcomeLimit > 0)
        self.version = version
        self.sessionLimit = sessionLimit
        self.consumerLimit = consumerLimit
        self.defaultPrefetch = defaultPrefetch
        self.outcomeLimit = outcomeLimit
    }
}
