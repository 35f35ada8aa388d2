import Gateway
import Primitives
import QueueHost
import Synchronization

/// Counts the deduplication keys that a node's queues remember, on all of its shards.
final class DeduplicationKeyCounter: Sendable {
    /// How long the shards have to count. A late shard only causes fewer keys to be forgotten.
    private static let countingTime = Interval.milliseconds(100)

    private let counts = Mutex<[Int]>([])

    func run(on node: some WiredNode, _ done: @escaping (_ countsByQueue: [Int]) -> Void) {
        node.onEachShard { [self] shard in
            let shardCounts = shard.rememberedKeyCounts
            counts.withLock { $0 += shardCounts }
        }
        node.schedule(after: DeduplicationKeyCounter.countingTime) { [self] in done(counts.withLock { $0 }) }
    }
}
