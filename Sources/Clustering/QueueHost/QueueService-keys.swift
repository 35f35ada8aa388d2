import Primitives
import QuorumQueue
import Replication
import Topology

extension QueueService {
    package var shardCount: Int { configuration.shards }

    /// The deduplication keys of delivered messages in all replicas of this shard.
    package var rememberedKeyCount: Int { queues.values.reduce(0) { $0 + $1.rememberedKeyCount } }

    /// Makes the queues that this shard leads keep only a fraction of their remembered keys. A queue that no longer
    /// deduplicates keeps none. One call does a part of the work.
    ///
    /// - Returns: how many keys will be forgotten.
    package func forgetKeys(keeping fraction: Double) -> Int {
        guard host.isMetadataCurrent else { return 0 }
        var forgotten = 0
        for (_, queue) in queues.filter({ $0.value.rememberedKeyCount > 0 }).sorted(by: { $0.key < $1.key }) {
            guard queue.replica.isServing, queue.machine.version >= 7, let record = queue.record else { continue }
            let count = queue.rememberedKeyCount
            let kept = host.topology.deduplication(of: record).isActive ? Int(Double(count) * fraction) : 0
            guard kept < count else { continue }
            queue.replica.wake()
            queue.propose { $0.forgetKeys(keeping: UInt32(clamping: kept)) }
            forgotten += min(count - kept, QueueMachine.forgottenKeyLimit)
        }
        return forgotten
    }
}
