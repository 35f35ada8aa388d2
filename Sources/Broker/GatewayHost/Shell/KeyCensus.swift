import Gateway
import Primitives
import QueueHost
import Synchronization

/// Counts the deduplication keys that a node's queues remember, on all of its shards.
final class KeyCensus: Sendable {
    /// The time that the shards get to count. One that is late only makes the queues forget less.
    private static let countingTime = Interval.milliseconds(100)

    private let counts = Mutex<[Int]>([])

    func run(on broker: some WiredNode, _ done: @escaping (_ countsByQueue: [Int]) -> Void) {
        broker.onEachShard { [self] shard in
            let own = shard.rememberedKeyCounts
            counts.withLock { $0 += own }
        }
        broker.schedule(after: KeyCensus.countingTime) { [self] in done(counts.withLock { $0 }) }
    }
}
