import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// `/api/warren/leaders`: the number of queues that each node leads, and the leaderless queues. It saves clients from
/// fetching the whole queue list.
struct Leaders {
    let view: NodeView

    private struct BatchCounts: Sendable {
        var leaders: [NodeID: Int] = [:]
        var leaderless: [String] = []
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/leaders") { _, context in try await answer(for: context.principal) }
    }

    private func answer(for principal: Principal) async throws -> QueueLeaders {
        let topology = try await view.read { $0.topology }
        let queues = await view.queueIndex.value(for: topology).items { principal.sees(vhost: $0, in: topology) }
        let parts = try await view.mapInTimeSlices(queues.batches(of: NodeView.replicaBatch)) { batch, broker in
            var part = BatchCounts()
            for queue in batch {
                let node = broker.knownLeader(of: queue.group)
                if let node { part.leaders[node, default: 0] += 1 }
                if !queue.isTransient, node == nil { part.leaderless.append(queue.name) }
            }
            return part
        }
        var answer = QueueLeaders(queues: queues.count, leaderless: parts.flatMap(\.leaderless))
        for (node, count) in parts.flatMap(\.leaders) {
            answer.leaders[Nodes.name(of: node, in: topology), default: 0] += count
        }
        return answer
    }
}
