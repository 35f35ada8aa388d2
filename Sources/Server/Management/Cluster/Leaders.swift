import Gateway
import Hummingbird
import NodeRuntime
import Primitives
import Topology

/// `/api/warren/leaders`: the number of queues that each node leads, and the leaderless queues. It saves clients from
/// fetching the whole queue list.
struct Leaders {
    let view: NodeView

    private struct Answer: ResponseEncodable {
        var queues: Int
        /// How many queues each node leads, by its name.
        var leaders: [String: Int] = [:]
        /// The names of replicated queues without a reachable leader.
        var without_leader: [String] = []
    }

    private struct Lead: Sendable {
        var queue: String
        var node: String?
        var isMissed: Bool
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/leaders") { _, context in try await answer(for: context.principal) }
    }

    private func answer(for principal: Principal) async throws -> Answer {
        let leads = try await view.mapQueues { queue, broker -> Lead? in
            guard principal.sees(vhost: queue.vhost, in: broker.topology) else { return nil }
            let node = broker.knownLeader(of: queue)
            let isLed = node.map { broker.isUp($0) } ?? false
            return Lead(
                queue: queue.name, node: node.map { Nodes.name(of: $0, in: broker.topology) },
                isMissed: !isLed && !queue.isExclusive && !queue.autoDelete)
        }
        var answer = Answer(queues: leads.count)
        for lead in leads {
            if let node = lead.node { answer.leaders[node, default: 0] += 1 }
            if lead.isMissed { answer.without_leader.append(lead.queue) }
        }
        return answer
    }
}

extension NodeBroker {
    /// Returns nil instead of a guess at the leader if this node has seen no term of a replicated queue.
    func knownLeader(of queue: QueueRecord) -> NodeID? {
        let known = leader(of: queue.group)
        return queue.isTransient || known.term > .zero ? known.node : nil
    }
}
