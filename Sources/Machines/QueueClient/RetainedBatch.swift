import QuorumQueue

/// A batch that is kept until all its commands are answered.
struct RetainedBatch: Sendable {
    /// The batch's ID. A `QueueClient` numbers its batches consecutively.
    let id: UInt64
    var batch: CommandBatch
    /// The positions of this batch's commands among those of all unanswered batches, for counting commands in flight.
    let commands: Range<Int>
    /// The batch's commands, grouped into consecutive commands of one session, in order.
    let spans: [BatchSpan]
    /// How many leading elements of `spans` the leader has answered completely.
    var answeredSpans = 0
}

/// A run of consecutive commands of one session in a batch.
struct BatchSpan: Sendable {
    let session: UInt64
    var lastSequence: UInt64
}
