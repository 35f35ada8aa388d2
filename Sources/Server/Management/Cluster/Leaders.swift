import Gateway
import Hummingbird
import NodeRuntime
import Primitives
import Topology

/// `/api/warren/leaders`: who leads how many queues, and which have nobody. Whoever judges all of ten thousand queues
/// need not read them all for that.
struct Leaders {
    let view: NodeView

    private struct Answer: ResponseEncodable {
        var queues: Int
        /// How many queues each node leads, by its name.
        var leaders: [String: Int] = [:]
        /// The names of replicated queues without a leader that runs.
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
    /// Nil where this node could only guess: it has heard of no term of a replicated queue.
    func knownLeader(of queue: QueueRecord) -> NodeID? {
        let known = leader(of: queue.group)
        return queue.isTransient || known.term > .zero ? known.node : nil
    }
}
