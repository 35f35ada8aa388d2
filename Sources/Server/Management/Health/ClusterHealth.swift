import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeTypes
import Primitives
import QueueHost
import StreamLog
import Topology

/// `/api/warren/health`: what this node knows about the cluster's health and its remaining fault tolerance. The queue
/// statistics cover the virtual hosts that the user can see, and count an MQTT store as a queue.
struct ClusterHealth {
    /// The number of leaderless queues, and of incomplete replicas, that are named.
    private static let maxListedQueues = 10
    /// How long peers may take to report their readiness.
    private static let timeout = Interval.milliseconds(500)

    let view: NodeView

    private struct Answer: ResponseEncodable {
        var node: String
        var nodes: Int
        /// Whether this node reaches a majority of the nodes, counting itself.
        var in_majority: Bool
        /// Nodes of another cluster that share this one's DNS name.
        var foreign_nodes: [String]?
        var unreachable: [String]
        /// Reachable nodes that are not ready, for example because they are rejoining.
        var not_ready: [String]
        /// Nodes in maintenance mode, which accept no clients.
        var drained: [String]
        /// Pairs of reachable nodes that have no connection to each other.
        var missing_links: [[String]]
        var alarms: [Alarm]
        /// How many more nodes can fail before the cluster loses its majority.
        var fault_tolerance: Int
        /// The lowest fault tolerance of any replicated queue; `least_tolerant_queues` counts the queues that have it.
        var queue_fault_tolerance: Int?
        var least_tolerant_queues: Int
        var leaderless_count: Int
        var leaderless: [Name]
        /// The first few replicas of streams and message histories that lack messages.
        var incomplete_replicas: [IncompleteReplica]
        var unstarted_links: UnstartedLinks?
        var failed_links: FailedLinks?
        var dropping_queues: DroppingQueues?
        var parked_queues: ParkedQueues?
        var zone_critical_queues: ZoneCriticalQueues?
        /// The zones whose loss would leave the metadata's voters no majority.
        var metadata_critical_zones: [String]?
        var configuration_faults: [ConfigurationFault]
    }

    private struct IncompleteReplica: Encodable {
        var name: String
        var vhost: String
        var node: String
        var missing_messages: UInt64
        /// The first and last offsets of the first few missing ranges.
        var missing_offsets: [[UInt64]]?
    }

    private struct Alarm: Encodable {
        var node: String
        var resource: String
    }

    private struct Name: Encodable, Sendable {
        var name: String
        var vhost: String
    }

    private struct QueueHealth: Sendable {
        /// The number of queues with each fault tolerance.
        var tolerances: [Int: Int] = [:]
        var leaderlessCount = 0
        /// The first leaderless queues; at least `maxListedQueues` if there are that many.
        var leaderless: [Name] = []
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/health") { _, context in try await answer(for: context.principal) }
    }

    private func answer(for principal: Principal) async throws -> Answer {
        async let failedLinks = FailedLinks(view, for: principal, within: ClusterHealth.timeout)
        async let parked = ParkedQueues(view, for: principal, within: ClusterHealth.timeout)
        let (nodes, faults) = try await Nodes(view: view).listWithFaults(within: ClusterHealth.timeout)
        let running = nodes.filter(\.running)
        let unreadyNodes = running.filter { $0.not_ready != nil || $0.rejoining != nil }
        let tolerance = FaultTolerance(nodes: nodes)
        let topology = try await view.read { $0.topology }
        let queues = try await queueHealth(in: topology, for: principal, tolerance)
        let incomplete = try await incompleteReplicas(in: topology, for: principal)
        let lowestTolerance = queues.tolerances.min { $0.key < $1.key }
        let alarms = running.flatMap { node in node.alarms.map { Alarm(node: node.name, resource: $0) } }
        let (name, isInMajority) = try await view.read { (Nodes.name(of: $0.nodeID, in: $0.topology), $0.isInMajority) }
        let zones = try await view.read { $0.metadataCriticalZones }
        return Answer(
            node: name, nodes: nodes.count, in_majority: isInMajority, foreign_nodes: await view.foreignNodes.names,
            unreachable: nodes.filter { !$0.running }.map(\.name), not_ready: unreadyNodes.map(\.name),
            drained: running.filter(\.isDrained).map(\.name), missing_links: nodes.unlinkedPairs,
            alarms: alarms, fault_tolerance: tolerance.metadataFailures,
            queue_fault_tolerance: lowestTolerance?.key,
            least_tolerant_queues: lowestTolerance?.value ?? 0, leaderless_count: queues.leaderlessCount,
            leaderless: Array(queues.leaderless.prefix(ClusterHealth.maxListedQueues)),
            incomplete_replicas: Array(incomplete.prefix(ClusterHealth.maxListedQueues)),
            unstarted_links: UnstartedLinks(in: topology, for: principal), failed_links: try await failedLinks,
            dropping_queues: DroppingQueues(await view.metricsHistory.history, in: topology, for: principal),
            parked_queues: try await parked, zone_critical_queues: ZoneCriticalQueues(in: topology, for: principal),
            metadata_critical_zones: zones.isEmpty ? nil : zones,
            configuration_faults: principal.isMonitorOrAdmin
                ? faults : faults.map { ConfigurationFault(node: $0.node, kind: $0.kind) })
    }

    private func queueHealth(
        in topology: Topology, for principal: Principal, _ tolerance: FaultTolerance
    ) async throws -> QueueHealth {
        let queues = await view.queueIndex.value(for: topology).items { principal.sees(vhost: $0, in: topology) }
        let leaderless = try await view.mapInTimeSlices(queues.batches(of: NodeView.replicaBatch)) { batch, broker in
            batch.filter { !$0.isTransient && broker.knownLeader(of: $0.group) == nil }.map(\.group)
        }.flatMap { $0 }
        var health = QueueHealth(leaderlessCount: leaderless.count)
        health.leaderless = leaderless.prefix(ClusterHealth.maxListedQueues).compactMap { topology.queue(group: $0) }
            .map { Name(name: $0.name, vhost: $0.vhost) }
        for (replicas, count) in queues.placementCounts {
            health.tolerances[tolerance.failures(of: ReplicaSet(replicas, in: topology)), default: 0] += count
        }
        for store in try await view.read({ MQTTStoreHealth.all($0, for: principal) ?? [] }) {
            health.tolerances[tolerance.failures(of: store.replicas), default: 0] += 1
            guard store.has_leader == false else { continue }
            health.leaderlessCount += 1
            health.leaderless.append(Name(name: QueueRecord.mqttStoreName, vhost: store.vhost))
        }
        return health
    }

    /// The streams, and the replicated queues that keep a message history.
    static func logGroups(in topology: Topology) -> [GroupID] {
        topology.groupIDs.filter { group in
            guard let queue = topology.queue(group: group), !queue.isTransient, !queue.isMQTTStore else { return false }
            return StreamSettings(of: queue, in: topology).role != .formerHistory
        }
    }

    private func incompleteReplicas(in topology: Topology, for principal: Principal) async throws -> [IncompleteReplica]
    {
        let queues = await view.logGroups.value(for: topology).compactMap { topology.queue(group: $0) }
            .filter { principal.sees(vhost: $0.vhost, in: topology) }
        let parts = try await view.streamParts(of: queues.map(\.group), within: ClusterHealth.timeout)
        return queues.flatMap { queue in
            (parts[queue.group] ?? []).filter { $0.missing > 0 }.map {
                IncompleteReplica(
                    name: queue.name, vhost: queue.vhost, node: $0.node, missing_messages: $0.missing,
                    missing_offsets: $0.missingOffsets?.filter { !$0.isEmpty }.map {
                        [$0.lowerBound, $0.upperBound - 1]
                    })
            }
        }
    }
}
