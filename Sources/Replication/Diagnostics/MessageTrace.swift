package import Primitives

/// Where a traced message has got to, in the order in which it usually gets there. The names are those of the
/// management API.
package enum TraceStep: String, CaseIterable, Sendable {
    /// Its publisher's node has read it, and hands it to a queue.
    case received
    /// No queue takes it.
    case unrouted
    /// The queue's leader has put it into an entry of the log.
    case appended
    /// A member has the entry on its disk, as the leader heard.
    case stored
    /// A majority has it.
    case committed
    /// Its publisher is told so.
    case confirmed
    /// Its publisher is told that a queue did not take it.
    case refused
    /// It is on its way to a consumer.
    case delivered
    /// The consumer is done with it.
    case acknowledged
    /// The consumer has given it back.
    case returned
    /// The consumer does not want it.
    case rejected
    /// The queue is done with it, and it goes to the dead letter exchange.
    case deadLettered = "dead_lettered"
}

/// A step of a traced message.
package struct TraceRecord: Hashable, Sendable {
    /// Bytes of a trace's name; what is longer is cut.
    package static let nameLimit = 64

    /// What the header `x-trace` says.
    package let trace: String
    /// By the clock of the node that noted it.
    package let at: Instant
    /// What happened.
    package let step: TraceStep
    /// Where it happened.
    package let vhost: String
    /// The queue that it happened at; empty where it was none.
    package let queue: String
    /// The entry of the queue's log that has the message.
    package var index: LogIndex?
    /// Whose disk has that entry.
    package var member: NodeID?
    /// The name of the client's connection; empty for what queues do among themselves.
    package var connection = ""

    /// A step of which nothing more is to be said.
    package init(trace: String, at: Instant, step: TraceStep, vhost: String, queue: String = "") {
        self.trace = trace
        self.at = at
        self.step = step
        self.vhost = vhost
        self.queue = queue
    }
}

/// What an event loop lately saw of traced messages. It is bounded: the newest records push the oldest out.
package struct TraceJournal: Sendable {
    /// Records kept; the memory is taken as they come.
    package static let capacity = 4_096

    private var ring = Ring<TraceRecord>()

    /// Without records.
    package init() {}

    /// Adds a record.
    package mutating func note(_ record: TraceRecord) {
        if ring.count == TraceJournal.capacity { ring.popFirst() }
        ring.append(record)
    }

    /// Oldest first.
    package var records: [TraceRecord] { (0..<ring.count).map { ring[$0] } }
}
