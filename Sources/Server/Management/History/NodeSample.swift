import Gateway
import GatewayHost
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

/// A snapshot of the node's counters and gauges that the metrics history records.
struct NodeSample: Sendable {
    struct Clients: Sendable {
        var traffic: MessageTraffic
        var virtualHosts: [Bytes: VirtualHostTraffic]
        var exchanges: [ExchangeCounts]
        var connections: [ConnectionBytes]
        var confirmTimes: BucketHistogram
    }

    var node: NodeID
    var at: Instant
    var startedAt: Instant
    var topology: Topology
    var isMetadataCurrent: Bool
    var isInMajority: Bool
    var initialPolicies: Set<PolicyRecord>?
    var events: [EventJournal.Record]
    var resources: ResourceReading?
    var bytesWritten: UInt64
    var commitTimes: BucketHistogram
    var loops: [Clients]
    var descriptors = 0
    var queues: [QueueActivity] = []
}

extension NodeView {
    /// An idle queue is reported once in this many rounds, for nodes that have missed its last change.
    private static let idleRounds = 12
    /// The approximate number of idle replicas sampled per round. With more queues, a full pass takes more rounds.
    private static let idleReplicasPerRound = 256

    /// Samples the node. `sequence` is the last journal event of the previous sample.
    func reading(after sequence: UInt64, round: UInt64) async throws -> NodeSample {
        var reading = try await read(at: { loop in
            [
                NodeSample.Clients(
                    traffic: loop.traffic, virtualHosts: loop.trafficByVirtualHost,
                    exchanges: loop.takeExchangeCounts(), connections: loop.connectionBytes(),
                    confirmTimes: loop.statistics.confirmTimes)
            ]
        }) { broker, loops in
            let shard = broker.mainShard
            return NodeSample(
                node: broker.nodeID, at: .now, startedAt: broker.replication.startedAt, topology: broker.topology,
                isMetadataCurrent: shard.isMetadataCurrent, isInMajority: broker.isInMajority,
                initialPolicies: broker.initialPolicies, events: shard.journal.records(after: sequence),
                resources: broker.loop?.alarms.resources(of: broker.nodeID)?.reading,
                bytesWritten: broker.replication.logTotals.bytes, commitTimes: shard.times.commits, loops: loops)
        }
        reading.descriptors = DescriptorCount().open ?? 0
        reading.queues = try await mapReplicas(try await groupsToSample(in: round)) { [at = reading.at] groups, shard in
            let queues = shard.queues
            return groups.compactMap { queues.takeActivity(of: $0, asOf: at) }
        }.flatMap { $0 }
        return reading
    }

    /// For each shard, the queues that have changed and the idle ones whose turn it is.
    private func groupsToSample(in round: UInt64) async throws -> [[GroupID]] {
        let shards = try await read {
            $0.mapShards { (changed: $0.queues.takeChangedQueues(), all: $0.groups) }
        }
        let rounds = max(NodeView.idleRounds, shards.reduce(0) { $0 + $1.all.count } / NodeView.idleReplicasPerRound)
        return shards.map { changed, all in
            Array(changed.union(stride(from: Int(round % UInt64(rounds)), to: all.count, by: rounds).map { all[$0] }))
        }
    }
}
