package import Primitives
import QuorumQueue
import Replication
import Topology

extension QueueService {
    /// The numbers of all shards: 0 for the main shard, followed by its workers.
    package var shardNumbers: ClosedRange<Int> { 0...ShardLayout(shards: configuration.shards).workers }

    /// The deduplication keys of delivered messages in all replicas of this shard.
    package var rememberedKeyCount: Int { queues.values.reduce(0) { $0 + $1.rememberedKeyCount } }

    /// How many gaps in the numbers of incoming dead letters take the memory of one key.
    private static let gapsPerKey = 4

    /// The number of remembered keys in each replica that has any, and the equivalent of each replica's gaps.
    package var rememberedKeyCounts: [Int] {
        queues.values.flatMap { [$0.rememberedKeyCount, $0.deadLetterGapCount / Self.gapsPerKey] }.filter { $0 > 0 }
    }

    /// Evicts remembered deduplication keys down to `ceiling` in each queue that this shard leads and that has a
    /// replica on `node`. A queue that no longer deduplicates keeps none. One call evicts a bounded number from each
    /// queue.
    ///
    /// - Returns: how many keys will be forgotten.
    package func forgetKeys(above ceiling: Int, for node: NodeID) -> Int {
        guard host.isMetadataCurrent else { return 0 }
        var forgottenCount = forgetGaps(above: ceiling, for: node)
        for (group, queue) in queues.filter({ $0.value.rememberedKeyCount > 0 }).sorted(by: { $0.key < $1.key }) {
            guard queue.replica.isServing, queue.machine.behaviour.forgetsKeys, let record = queue.record,
                node == host.node || host.peers(in: group).contains(node)
            else { continue }
            let count = queue.rememberedKeyCount
            var keptCount = host.topology.deduplication(of: record).isActive ? ceiling : 0
            if planted(.keysCutAlike) && keptCount < .max { keptCount = min(keptCount, count / 4 * 3) }
            guard keptCount < count else { continue }
            queue.replica.wake()
            queue.propose { $0.forgetKeys(keeping: UInt32(clamping: keptCount)) }
            forgottenCount += min(count - keptCount, QueueMachine.keyEvictionLimit)
        }
        return forgottenCount
    }

    /// Like `forgetKeys`, for the gaps in the numbers of incoming dead letters. Both numbers count keys.
    private func forgetGaps(above ceiling: Int, for node: NodeID) -> Int {
        var forgottenCount = 0
        let largest = queues.filter { $0.value.deadLetterGapCount / Self.gapsPerKey > ceiling }
        for (group, queue) in largest.sorted(by: { $0.key < $1.key }) {
            guard queue.replica.isServing, queue.readMachine({ $0.behaviour.closesSettledGaps }),
                node == host.node || host.peers(in: group).contains(node)
            else { continue }
            forgottenCount += queue.deadLetterGapCount / Self.gapsPerKey - ceiling
            queue.replica.wake()
            queue.propose { $0.forgetGaps(keeping: UInt32(clamping: ceiling * Self.gapsPerKey)) }
        }
        return forgottenCount
    }
}
