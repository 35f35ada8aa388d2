package struct StreamProgress: Equatable, Sendable {
    package enum State: Equatable, Sendable {
        /// The messages stay on RabbitMQ for this reason. The stream on Warren starts far beyond RabbitMQ's offsets.
        case notCopied(String)
        /// Warren's stream had messages before a copy began, so RabbitMQ's offsets mean other messages there.
        case inUse
        /// About this many offsets remain to be copied.
        case behind(UInt64)
        /// RabbitMQ has no message from this offset on.
        case complete(end: UInt64)
        /// The copy is interrupted for this reason, and is tried again.
        case failing(String)
    }

    package var state: State
    /// Whether consumers may have stored offsets whose names RabbitMQ does not list.
    package var mayHaveUnlistedOffsets: Bool

    package init(_ state: State, mayHaveUnlistedOffsets: Bool = false) {
        self.state = state
        self.mayHaveUnlistedOffsets = mayHaveUnlistedOffsets
    }

    var isPending: Bool {
        switch state {
        case .behind, .failing: true
        case .notCopied, .inUse, .complete: false
        }
    }

    var remaining: UInt64? { if case .behind(let count) = state { count } else { nil } }
    var failure: String? { if case .failing(let reason) = state { reason } else { nil } }

    /// Why the messages stay on RabbitMQ; nil if they are copied.
    var exclusion: String? {
        switch state {
        case .notCopied(let reason): reason
        case .inUse: "it already had messages on Warren"
        case .behind, .complete, .failing: nil
        }
    }
}

/// Decides from a series of observations whether the streams have been copied and have stopped growing.
package struct StreamWatch: Sendable {
    private let quietPeriod: Duration
    private var endOffsets: [QueueName: UInt64] = [:]
    private var lastChange: Duration?

    package init(quietPeriod: Duration) { self.quietPeriod = quietPeriod }

    /// Combines the phase of the queues with the streams' progress, and returns the phase of the whole migration.
    package mutating func observe(
        _ streams: [QueueName: StreamProgress], queues phase: DrainWatch.Phase, at now: Duration
    ) -> DrainWatch.Phase {
        let current = streams.mapValues { if case .complete(let end) = $0.state { end } else { UInt64.max } }
        let isPending = streams.values.contains(where: \.isPending)
        if isPending || current != endOffsets {
            endOffsets = current
            lastChange = now
        }
        if isPending { return .moving }
        return phase == .drained && lastChange.map { now - $0 < quietPeriod } == true ? .settling : phase
    }
}
