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
    /// How long peers may take to report their readiness.
    private static let timeout = Interval.milliseconds(500)

    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/health") { _, context in try await answer(for: context.principal) }
    }

    private func answer(for principal: Principal) async throws -> HealthView {
        async let failedLinks = FailedLinks(view, for: principal, within: ClusterHealth.timeout)
        async let parked = AffectedQueues.parked(view, for: principal, within: ClusterHealth.timeout)
        let (nodes, faults) = try await Nodes(view: view).listWithFaults(within: ClusterHealth.timeout)
        let running = nodes.filter(\.running)
        let tolerance = FaultTolerance(nodes: nodes)
        let topology = try await view.read { $0.topology }
        var health = try await queueHealth(in: topology, for: principal, tolerance)
        let incomplete = try await incompleteReplicas(in: topology, for: principal)
        health.incomplete_replicas = Array(incomplete.prefix(AffectedQueues.maxListed))
        (health.node, health.in_majority) = try await view.read {
            (Nodes.name(of: $0.nodeID, in: $0.topology), $0.isInMajority)
        }
        let zones = try await view.read { $0.metadataCriticalZones }
        health.metadata_critical_zones = zones.isEmpty ? nil : zones
        health.nodes = nodes.count
        health.foreign_nodes = await view.foreignNodes.names
        health.unreachable = nodes.filter { !$0.running }.map(\.name)
        health.not_ready = running.filter { $0.not_ready != nil || $0.rejoining != nil }.map(\.name)
        health.drained = running.filter(\.isDrained).map(\.name)
        health.missing_links = nodes.unlinkedPairs
        health.alarms = running.flatMap { node in node.alarms.map { HealthView.Alarm(node: node.name, resource: $0) } }
        health.fault_tolerance = tolerance.metadataFailures
        health.unstarted_links = UnstartedLinks(in: topology, for: principal)
        health.failed_links = try await failedLinks
        health.dropping_queues = .dropping(await view.metricsHistory.history, in: topology, for: principal)
        health.parked_queues = try await parked
        health.zone_critical_queues = .zoneCritical(in: topology, for: principal)
        health.configuration_faults =
            principal.isMonitorOrAdmin ? faults : faults.map { ConfigurationFault(node: $0.node, kind: $0.kind) }
        return health
    }

    /// An answer with only the leaderless and the least tolerant queues.
    private func queueHealth(
        in topology: Topology, for principal: Principal, _ tolerance: FaultTolerance
    ) async throws -> HealthView {
        let queues = await view.queueIndex.value(for: topology).items { principal.sees(vhost: $0, in: topology) }
        let leaderless = try await view.mapInTimeSlices(queues.batches(of: NodeView.replicaBatch)) { batch, broker in
            batch.filter { !$0.isTransient && broker.knownLeader(of: $0.group) == nil }.map(\.group)
        }.flatMap { $0 }
        var health = HealthView()
        health.leaderless_count = leaderless.count
        health.leaderless = leaderless.prefix(AffectedQueues.maxListed).compactMap { topology.queue(group: $0) }
            .map { ListedQueue(name: $0.name, vhost: $0.vhost) }
        var countsByTolerance: [Int: Int] = [:]
        for (replicas, count) in queues.placementCounts {
            countsByTolerance[tolerance.failures(of: ReplicaSet(replicas, in: topology)), default: 0] += count
        }
        for store in try await view.read({ MQTTStoreHealth.all($0, for: principal) ?? [] }) {
            countsByTolerance[tolerance.failures(of: store.replicas), default: 0] += 1
            guard store.has_leader == false else { continue }
            health.leaderless_count += 1
            health.leaderless.append(ListedQueue(name: QueueRecord.mqttStoreName, vhost: store.vhost))
        }
        health.leaderless = Array(health.leaderless.prefix(AffectedQueues.maxListed))
        let lowest = countsByTolerance.min { $0.key < $1.key }
        (health.queue_fault_tolerance, health.least_tolerant_queues) = (lowest?.key, lowest?.value ?? 0)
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
                    name: queue.name, vhost: queue.vhost, node: $0.node, missing: $0.missing, ranges: $0.missingOffsets)
            }
        }
    }
}
