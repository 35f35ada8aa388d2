import Gateway
import History
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// What a node has at one moment, of all that has a history.
struct NodeReading: Sendable {
    /// What one event loop has.
    struct Clients: Sendable {
        var traffic: MessageTraffic
        var virtualHosts: [Bytes: VirtualHostTraffic]
        var exchanges: [ExchangeTally]
        var connections: [ConnectionBytes]
        var confirmTimes: BucketHistogram
    }

    var node: NodeID
    var at: Instant
    var startedAt: Instant
    var topology: Topology
    var isMetadataCurrent: Bool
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
    /// Copies of queues looked at in one visit to the loop; most are at rest, and take a look-up.
    private static let activityPortion = 1_024
    /// A queue at rest is reported once in so many rounds, for nodes that have missed its last change.
    private static let restingRounds: UInt64 = 12

    /// - Parameters:
    ///   - moment: of the reading before.
    ///   - sequence: of the last event that it had.
    func reading(since moment: Instant, after sequence: UInt64, round: UInt64) async throws -> NodeReading {
        var (reading, groups) = try await look(at: { loop in
            [
                NodeReading.Clients(
                    traffic: loop.traffic, virtualHosts: loop.trafficByVirtualHost,
                    exchanges: loop.takeExchangeTallies(), connections: loop.connectionBytes(),
                    confirmTimes: loop.statistics.confirmTimes)
            ]
        }) { broker, loops in
            let shard = broker.replication.shard
            let reading = NodeReading(
                node: broker.nodeID, at: .now, startedAt: broker.replication.startedAt, topology: broker.topology,
                isMetadataCurrent: shard.isMetadataCurrent, initialPolicies: broker.initialPolicies,
                events: shard.journal.records(after: sequence),
                resources: broker.loop?.resources(of: broker.nodeID)?.reading,
                bytesWritten: broker.replication.logTotals.bytes, commitTimes: shard.times.commits, loops: loops)
            return (reading, shard.workers.fromAll(\.replicaGroups).flatMap(\.self))
        }
        reading.descriptors = DescriptorCount().open ?? 0
        for start in stride(from: 0, to: groups.count, by: NodeView.activityPortion) {
            let portion = groups[start...].prefix(NodeView.activityPortion)
            reading.queues += try await look { broker in
                broker.replication.shard.workers.whileStopped {
                    portion.compactMap { group in
                        let isDue = (group.rawValue &+ round) % NodeView.restingRounds == 0
                        return broker.withShard(of: group) {
                            $0.queues.activity(of: group, since: moment, isWantedAtRest: isDue)
                        }
                    }
                }
            }
        }
        return reading
    }
}
