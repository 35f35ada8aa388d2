import Gateway
import Primitives
import Replication
import Topology

/// What the queues of a virtual host hold.
struct HeldMessages: Codable, Sendable {
    var ready = 0
    var unacknowledged = 0

    static func + (a: HeldMessages, b: HeldMessages) -> HeldMessages {
        HeldMessages(ready: a.ready + b.ready, unacknowledged: a.unacknowledged + b.unacknowledged)
    }
}

/// Asks a node for what the queues that it leads hold, by virtual host.
struct HeldMessagesQuestion: PeerQuestion {
    static let name = "held-messages"

    struct Part: Codable, Sendable {
        var vhost: String
        var held: HeldMessages
    }

    func answer(_ view: NodeView) async throws -> [Part] { try await view.heldMessages { $1 == $0 } }
}

extension NodeView {
    /// - Parameter isMeant: whether the queues count that a node leads; given this one and the leader, if there is one.
    fileprivate func heldMessages(
        _ isMeant: @escaping @Sendable (NodeID, NodeID?) -> Bool
    ) async throws -> [HeldMessagesQuestion.Part] {
        let queues = try await lookAtQueues { queue, broker -> HeldMessagesQuestion.Part? in
            let shard = broker.replication.shard
            guard let status = shard.status(of: queue.group), isMeant(shard.node, status.leader) else { return nil }
            let held = HeldMessages(ready: status.messagesReady, unacknowledged: status.messagesUnacknowledged)
            return HeldMessagesQuestion.Part(vhost: queue.vhost, held: held)
        }
        return sum(queues).map { HeldMessagesQuestion.Part(vhost: String(decoding: $0.key), held: $0.value) }
    }

    private func sum(_ parts: [HeldMessagesQuestion.Part]) -> [Bytes: HeldMessages] {
        Dictionary(parts.map { (Bytes($0.vhost), $0.held) }, uniquingKeysWith: +)
    }

    /// What queues hold that nobody leads, as this node has them: their messages are still there.
    func messagesWithoutLeader() async throws -> [HeldMessagesQuestion.Part] {
        guard try await look({ $0.replication.shard.leaderlessGroups > 0 }) else { return [] }
        return try await heldMessages { $1 == nil }
    }

    /// What all queues hold, by the bytes of their virtual hosts' names.
    func messagesOfVirtualHosts() async throws -> [Bytes: HeldMessages] {
        sum(try await askAll(HeldMessagesQuestion()).flatMap { $0 } + messagesWithoutLeader())
    }
}
