import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import NodeTypes
import Primitives
import Replication
import Topology

/// `/api/warren/stop-obstacles`: the groups that would lose their quorum if this node stopped, by blocking reason.
struct StopObstacles {
    /// How long peers may take to report their state.
    private static let timeout = Interval.milliseconds(500)
    /// How long a stop hook counts as waiting after its last request. It asks several times a second.
    private static let hookLifetime = Interval.seconds(3)

    let view: NodeView

    /// A stop hook must work without a login, because a node that has not joined a cluster has no users.
    func addOpenRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/stop-obstacles") { request, context in
            // The announcement can end other nodes' hooks, so it must come from this machine.
            let origin = context.origin(of: request)
            let isLocal = origin == .loopback || origin != .forwarded && context.hasArrived(at: context.host)
            if isLocal && request.uri.queryParameters["stopping"] == "true" {
                try await view.read { $0.stopExpectedUntil = Instant.now + StopObstacles.hookLifetime }
            }
            return try await view.scan(in: view.lanes.health) { try await answer(for: .nobody) }
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/stop-obstacles/queues") { _, context in try await answer(for: context.principal) }
    }

    private func answer(for principal: Principal) async throws -> StopReport {
        let nodes = try await Nodes(view: view).list(within: StopObstacles.timeout)
        guard nodes.count > 1 else { return StopReport() }
        let ownID = try await view.read { $0.nodeID.rawValue }
        let others = nodes.filter { $0.running && $0.id != ownID }
        let drained = others.filter(\.isDrained)
        let drainedIDs = Set(drained.compactMap { $0.id.map { NodeID($0) } })
        let unlinked = nodes.unlinkedPeers
        let groups = try await view.mapReplicas { $1.groupsThatNeedThisNode(among: $0, apart: unlinked) }
        let obstacles = try await view.mapInTimeSlices(Array(groups.joined())) { group, broker in
            (group, StopObstacles.obstacle(of: group, without: drainedIDs, broker))
        }
        let topology = try await view.read { $0.topology }
        var answer = StopReport()
        answer.unreachable = nodes.filter { !$0.running }.map(\.name)
        answer.drained = drained.map(\.name)
        answer.others_stopping = others.allSatisfy { $0.isDrained || $0.about_to_stop == true }
        for case (let group, let obstacle?) in obstacles {
            var affected = answer.obstacles[obstacle.rawValue] ?? StopReport.AffectedGroups()
            if group == .topology { affected.metadata = true } else { affected.queue_count += 1 }
            if affected.queues.count < AffectedQueues.maxListed, let queue = topology.queue(group: group),
                principal.sees(vhost: queue.vhost, in: topology)
            {
                affected.queues.append(HealthCheckResult.Component(queue).readable_name)
            }
            answer.obstacles[obstacle.rawValue] = affected
        }
        return answer
    }

    /// Returns nil for a queue that has been deleted.
    private static func obstacle(
        of group: GroupID, without drained: Set<NodeID>, _ broker: NodeBroker
    ) -> StopBlockingReason? {
        // Count the intended members, because a group has fewer voters while it replaces a lost disk.
        let members: [NodeID]
        let leader: NodeID?
        if group == .topology {
            members = broker.topology.voters(among: broker.intendedVoters)
            leader = broker.mainShard.topologyLeader
        } else {
            guard let queue = broker.topology.queue(group: group) else { return nil }
            members = queue.replicas.filter { !$0.isLeaving }.map(\.node)
            leader = broker.leader(of: group).node
        }
        let others = members.filter { $0 != broker.nodeID }
        return StopBlockingReason(
            members: members.count, others: others.count,
            connected: others.count { broker.mainShard.states[$0] == .serving && !drained.contains($0) },
            hasLeader: leader.map { broker.reaches($0) } ?? false)
    }
}
