import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

extension AffectedQueues {
    /// The queues, streams and MQTT stores that would lose their majority if one zone failed, oldest first.
    ///
    /// Returns nil if there are none in the virtual hosts that the user can see. Without a user, it covers all.
    static func zoneCritical(in topology: Topology, for principal: Principal? = nil) -> Self? {
        var vhosts: Set<Bytes>?
        if let principal, !principal.isMonitorOrAdmin {
            let names = topology.virtualHosts.map(\.name).filter { principal.sees(vhost: $0, in: topology) }
            vhosts = Set(names.map { Bytes($0) })
        }
        let exposure = topology.zoneExposure(examples: maxListed, vhosts: vhosts)
        let queues = exposure.examples.map {
            ListedQueue(name: $0.name, vhost: $0.vhost, zones: topology.criticalZones(of: $0.members))
        }
        return AffectedQueues(queues, of: exposure.count)
    }
}

extension Exposition {
    /// Every node reports the whole cluster, so that the metrics do not depend on leaders.
    mutating func zones(of view: NodeView, namesQueues: Bool) async throws {
        let (topology, metadataZones) = try await view.read { ($0.topology, $0.metadataCriticalZones) }
        family(
            .gauge, "warren_metadata_critical_zones", "Zones whose loss would stop the whole cluster",
            Double(metadataZones.count))
        let critical = AffectedQueues.zoneCritical(in: topology)
        family(
            .gauge, "warren_queues_without_zone_tolerance",
            "Replicated queues of the cluster that would lose their quorum with one zone", Double(critical?.count ?? 0))
        var samples: [(labels: Labels, value: Double)] = []
        for queue in critical?.queues ?? [] where namesQueues {
            samples.append(
                ([("vhost", queue.vhost), ("queue", queue.name)], Double((queue.critical_zones ?? []).count)))
        }
        family(
            .gauge, "warren_queue_critical_zones", "Zones whose loss would stop the queue, for the oldest such queues",
            samples)
    }
}
