import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

extension AffectedQueues {
    /// The queues with parked messages, as their reachable leaders report them. Those with the most come first.
    ///
    /// Returns nil if there are none in the virtual hosts that the user can see.
    static func parked(_ view: NodeView, for principal: Principal, within timeout: Interval) async throws -> Self? {
        let answers = try await view.askAllNodes(ParkedMessagesRequest(), within: timeout)
        let topology = try await view.read { $0.topology }
        // Two nodes can report a queue while its leader changes.
        let counts = Dictionary(answers.joined().map { ($0.group, $0.messages) }) { first, _ in first }
        let all = counts.compactMap { group, messages -> ListedQueue? in
            guard let record = topology.queue(group: GroupID(group)), principal.sees(vhost: record.vhost, in: topology)
            else { return nil }
            return ListedQueue(name: record.name, vhost: record.vhost, messages: messages)
        }
        let sorted = all.sorted { ($1.messages ?? 0, $0.name, $0.vhost) < ($0.messages ?? 0, $1.name, $1.vhost) }
        return AffectedQueues(sorted, of: all.count, messages: all.compactMap(\.messages).reduce(0, &+))
    }
}

struct ParkedMessagesRequest: NodeRequest {
    static let name = "parked-messages"

    struct Count: Codable, Sendable {
        var group: UInt64
        var messages: Int
    }

    func answer(_ view: NodeView) async throws -> [Count] {
        try await view.mapReplicas { groups, shard in
            let queues = shard.queues
            return queues.occupied(among: groups).compactMap { group -> Count? in
                let messages = queues.parkedMessages(of: group)
                guard messages > 0, shard.leader(of: group) == shard.node else { return nil }
                return Count(group: group.rawValue, messages: messages)
            }
        }.flatMap { $0 }
    }
}
