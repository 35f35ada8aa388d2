package import Primitives
package import QueueClient
package import QuorumQueue

/// The output of a shard's queues during one tick, for this node's event loops.
package struct QueueOutput: Sendable {
    /// Messages from leaders, on any node, for the queue clients of one event loop, or of all loops if `to` is nil.
    package var leaderMessages: [(group: GroupID, from: NodeID, to: UInt16?, message: LeaderMessage)] = []
    /// Queues led by this node that have dead letters and no dead-letter publisher.
    package var deadLettersWaiting: [GroupID] = []
    package var overdueMoves: [(source: GroupID, move: OverdueMove)] = []
    package var images: [(requestID: UInt64, answer: QueueImageAnswer)] = []
    package var scanChunks: [(ticket: UInt64, answer: ScanChunkAnswer)] = []
    /// Work on the files of streams. The jobs run in order, and each is answered by `StreamService.finished`.
    package var streamJobs: [StreamJob] = []

    package var isEmpty: Bool {
        leaderMessages.isEmpty && deadLettersWaiting.isEmpty && images.isEmpty && scanChunks.isEmpty
            && streamJobs.isEmpty
            && overdueMoves.isEmpty
    }
}
