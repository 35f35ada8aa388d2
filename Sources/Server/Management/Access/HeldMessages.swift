import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

/// A virtual host's queue lengths and client traffic. Older releases omit the optional fields.
struct HeldMessages: Codable, Sendable {
    var ready = 0
    var unacknowledged = 0
    /// The growth of the ready count, in messages per second.
    var readyRate: Double?
    var unacknowledgedRate: Double?
    /// The virtual host's `message_stats` and byte counts, with one set of entries per node.
    var messages: [CountWithRate]?
    var bytes: [CountWithRate]?

    static func + (a: HeldMessages, b: HeldMessages) -> HeldMessages {
        HeldMessages(
            ready: a.ready + b.ready, unacknowledged: a.unacknowledged + b.unacknowledged,
            readyRate: (a.readyRate ?? 0) + (b.readyRate ?? 0),
            unacknowledgedRate: (a.unacknowledgedRate ?? 0) + (b.unacknowledgedRate ?? 0),
            messages: (a.messages ?? []) + (b.messages ?? []), bytes: (a.bytes ?? []) + (b.bytes ?? []))
    }

    /// `messages`, `messages_ready` and `messages_unacknowledged` with their rates.
    var lengths: JSON {
        let readyRate = readyRate ?? 0
        let unacknowledgedRate = unacknowledgedRate ?? 0
        return JSON(statistics: [
            ("messages", UInt64(clamping: ready + unacknowledged), readyRate + unacknowledgedRate),
            ("messages_ready", UInt64(clamping: ready), readyRate),
            ("messages_unacknowledged", UInt64(clamping: unacknowledged), unacknowledgedRate),
        ])
    }

    var messageStatistics: JSON {
        JSON(
            summing: MessageStatistic.ofClients.map { CountWithRate(name: $0.name, count: 0, rate: 0) }
                + (messages ?? []))
    }
}

extension HeldMessages {
    init(_ status: GroupStatus) {
        self.init(
            ready: status.messagesReady, unacknowledged: status.messagesUnacknowledged, readyRate: status.rates.ready,
            unacknowledgedRate: status.rates.unacknowledged)
    }
}

/// Asks a node for the lengths of the queues that it leads and for its client traffic, by virtual host.
struct HeldMessagesRequest: NodeRequest {
    static let name = "held-messages"
    var visitsManyQueues: Bool { true }

    struct Part: Codable, Sendable {
        var vhost: String
        var held: HeldMessages
    }

    func answer(_ view: NodeView) async throws -> [Part] {
        let loops = try await view.collect { [TrafficInterval($0)] }
        let traffic = Set(loops.flatMap(\.now.virtualHosts.keys)).map { name in
            func ratedCount(_ statistic: String, _ count: (VirtualHostTraffic) -> UInt64) -> CountWithRate {
                loops.rated(statistic) { $0.virtualHosts[name].map(count) ?? 0 }
            }
            let messages = MessageStatistic.ofClients.map { field in ratedCount(field.name) { field.count($0.messages) }
            }
            let bytes = [ratedCount("recv_oct", \.receivedBytes), ratedCount("send_oct", \.sentBytes)]
            return Part(vhost: String(decoding: name), held: HeldMessages(messages: messages, bytes: bytes))
        }
        return try await view.heldMessages { $1 == $0 } + traffic
    }
}

extension NodeView {
    /// - Parameter isIncluded: selects queues, given this node's ID and the queue's leader, if any.
    fileprivate func heldMessages(
        _ isIncluded: @escaping @Sendable (NodeID, NodeID?) -> Bool
    ) async throws -> [HeldMessagesRequest.Part] {
        let topology = try await read { $0.topology }
        let queues = try await mapOccupiedQueues { status, shard -> HeldMessagesRequest.Part? in
            guard isIncluded(shard.node, status.leader), let queue = topology.queue(group: status.group) else {
                return nil
            }
            return HeldMessagesRequest.Part(vhost: queue.vhost, held: HeldMessages(status))
        }
        return sum(queues).map { HeldMessagesRequest.Part(vhost: String(decoding: $0.key), held: $0.value) }
    }

    private func sum(_ parts: [HeldMessagesRequest.Part]) -> [Bytes: HeldMessages] {
        Dictionary(parts.map { (Bytes($0.vhost), $0.held) }, uniquingKeysWith: +)
    }

    /// Counts the messages of leaderless queues from the local replicas, because no leader reports them.
    func messagesWithoutLeader() async throws -> [HeldMessagesRequest.Part] {
        guard try await read({ $0.shard.campaigns.mayLackLeaders }) else { return [] }
        return try await heldMessages { $1 == nil }
    }

    /// The queue lengths and traffic of the whole cluster, by virtual host name.
    func messagesOfVirtualHosts() async throws -> [Bytes: HeldMessages] {
        sum(try await askAllNodes(HeldMessagesRequest()).flatMap { $0 } + messagesWithoutLeader())
    }
}
