import QuorumQueue

/// A batch that is kept until all its commands are answered.
struct RetainedBatch: Sendable {
    /// Consecutive within the lifetime of a `QueueClient`.
    let id: UInt64
    var batch: CommandBatch
    /// Where its commands lie in a running count of commands, which is consecutive among the retained batches.
    let commands: Range<Int>
    /// One span for each session header in the batch, in order.
    let spans: [BatchSpan]
    /// The number of leading spans that are answered.
    var answeredSpans = 0
}

/// A run of consecutive commands of one session in a batch.
struct BatchSpan: Sendable {
    let session: UInt64
    var lastSequence: UInt64
}
