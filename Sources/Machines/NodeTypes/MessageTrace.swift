package import Primitives

/// The steps of a traced message, in their usual order. The raw values appear in the management API.
/// There is no step for a message that a limit, a TTL or a purge drops, so its trace just ends.
package enum TraceStep: String, CaseIterable, Sendable {
    /// The publisher's node has read the message and is passing it to a queue.
    case received
    case unrouted
    /// The queue's leader appended the message to its Raft log.
    case appended
    /// The leader learned that the entry is durable on a member.
    case stored
    /// The entry is stored on a majority.
    case committed
    /// The publisher is sent a confirm.
    case confirmed
    /// The publisher is notified that a queue refused the message.
    case refused
    case delivered
    case acknowledged
    case returned
    case rejected
    /// The message leaves the queue for the dead letter exchange.
    case deadLettered = "dead_lettered"
}

package struct TraceRecord: Hashable, Sendable {
    /// The maximum length of a trace name in bytes. Longer names are truncated.
    package static let nameLimit = 64

    /// The value of the `x-trace` header.
    package let trace: String
    /// The time on the clock of the node that recorded the step.
    package let at: Instant
    package let step: TraceStep
    package let vhost: String
    /// The queue's name; empty if the step involves no queue.
    package let queue: String
    /// The index of the Raft entry that contains the message.
    package var index: LogIndex?
    /// For `stored`, the member that stored the entry.
    package var member: NodeID?
    /// The name of the client connection; empty for steps that involve no client.
    package var connection = ""

    package init(trace: String, at: Instant, step: TraceStep, vhost: String, queue: String = "") {
        self.trace = trace
        self.at = at
        self.step = step
        self.vhost = vhost
        self.queue = queue
    }
}

/// A bounded buffer of an event loop's trace records. When it is full, the oldest record is dropped.
package struct TraceJournal: Sendable {
    /// The maximum number of records. Memory is allocated on demand.
    package static let capacity = 4_096

    private var ring = Ring<TraceRecord>()

    package init() {}

    package mutating func note(_ record: TraceRecord) {
        if ring.count == TraceJournal.capacity { ring.popFirst() }
        ring.append(record)
    }

    package var records: [TraceRecord] { (0..<ring.count).map { ring[$0] } }
}
