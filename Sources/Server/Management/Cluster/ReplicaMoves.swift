import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Replication
import Topology

/// `/api/warren/moves`: the changes of replicas that have not finished, for all queues or for `vhost` and `name`.
struct ReplicaMoves {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/moves") { request, context in
            try context.principal.checkAdministrator()
            guard let name = request.query["name"].map({ String($0) }) else { return try await answer(for: nil) }
            let vhost = String(request.query["vhost"] ?? "/")
            return try await answer(for: try await view.read { try Membership.group(name, vhost: vhost, $0) })
        }
    }

    private func answer(for queue: QueueRecord?) async throws -> PendingMoves {
        let topology = try await view.read { $0.topology }
        let pending = (queue.map { [$0] } ?? topology.groups).filter { $0.membership?.isSettled == false }
        let moves = try await view.mapInTimeSlices(pending) { queue, broker in
            ListedQueue(name: queue.name, vhost: queue.vhost, blocked: ReplicaMoves.blockingReason(to: queue, broker))
        }
        let (blocked, running) = (moves.filter { $0.blocked != nil }, moves.filter { $0.blocked == nil })
        let copying = running.isEmpty ? [] : try await view.askAllNodes(CopyingRequest(group: queue?.id))
        return PendingMoves(running: running, blocked: blocked, isCopying: copying.contains(true))
    }

    private static func blockingReason(to queue: QueueRecord, _ broker: NodeBroker) -> String? {
        for replica in queue.replicas where replica.isJoining && !replica.isLeaving {
            let name = Nodes.name(of: replica.node, in: broker.topology)
            if !broker.isUp(replica.node) { return "\(name) is down: start it, or remove that member" }
        }
        guard broker.hasQuorum(queue) else { return "it has no quorum" }
        return broker.topology.hasMajority(of: queue.members, where: broker.reaches) ? nil : "too few members are up"
    }
}

/// Asks a node whether it is copying a group, or any group, to a new replica.
struct CopyingRequest: NodeRequest {
    static let name = "copying"

    var group: UInt64?

    func answer(_ view: NodeView) async throws -> Bool {
        try await view.read { [group] broker in
            broker.mapShards { $0.groupsBeingCopied }.joined().contains {
                $0.rawValue == group ?? $0.rawValue
            }
        }
    }
}
