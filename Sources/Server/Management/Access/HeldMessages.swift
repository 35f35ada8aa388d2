import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

/// A virtual host's queue lengths and client traffic.
struct HeldMessages: Codable, Sendable {
    var ready = 0
    var unacknowledged = 0
    /// The growth of the ready count, in messages per second.
    var readyRate: Double?
    var unacknowledgedRate: Double?
    /// The virtual host's `message_stats` and byte counts, with one set of entries per node.
    var messages: [CountWithRate]?
    var bytes: [CountWithRate]?
    /// The queues that no leader has counted, and those among them whose last counts are unknown too.
    var staleQueues: Int?
    var uncountedQueues: Int?

    static func + (a: HeldMessages, b: HeldMessages) -> HeldMessages {
        HeldMessages(
            ready: a.ready + b.ready, unacknowledged: a.unacknowledged + b.unacknowledged,
            readyRate: (a.readyRate ?? 0) + (b.readyRate ?? 0),
            unacknowledgedRate: (a.unacknowledgedRate ?? 0) + (b.unacknowledgedRate ?? 0),
            messages: (a.messages ?? []) + (b.messages ?? []), bytes: (a.bytes ?? []) + (b.bytes ?? []),
            staleQueues: (a.staleQueues ?? 0) + (b.staleQueues ?? 0),
            uncountedQueues: (a.uncountedQueues ?? 0) + (b.uncountedQueues ?? 0))
    }

    /// `messages`, `messages_ready` and `messages_unacknowledged` with their rates.
    var lengths: JSON {
        // A sum of 0 that lacks some queues would claim that there is nothing to do.
        guard ready + unacknowledged > 0 || uncountedQueues ?? 0 == 0 else { return ["counts_stale": true] }
        let readyRate = readyRate ?? 0
        let unacknowledgedRate = unacknowledgedRate ?? 0
        let lengths = JSON(statistics: [
            ("messages", UInt64(clamping: ready + unacknowledged), readyRate + unacknowledgedRate),
            ("messages_ready", UInt64(clamping: ready), readyRate),
            ("messages_unacknowledged", UInt64(clamping: unacknowledged), unacknowledgedRate),
        ])
        return staleQueues ?? 0 > 0 ? lengths.setting("counts_stale", to: true) : lengths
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

    fileprivate init(lastKnown lengths: QueueLengths?) {
        self.init(
            ready: lengths?.ready ?? 0, unacknowledged: lengths?.unacknowledged ?? 0, staleQueues: 1,
            uncountedQueues: lengths == nil ? 1 : 0)
    }
}

/// Asks a node for the lengths of the queues that it leads and for its client traffic, by virtual host.
struct HeldMessagesRequest: NodeRequest {
    static let name = "held-messages"
    var visitsManyQueues: Bool { true }

    /// The queues that the asking node counts itself.
    var excluded: [UInt64]?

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
        return try await view.messagesOfLedQueues(except: excluded) + traffic
    }
}

extension NodeView {
    /// The lengths of the queues that this node leads, by virtual host.
    func messagesOfLedQueues(except excluded: [UInt64]?) async throws -> [HeldMessagesRequest.Part] {
        let topology = try await read { $0.topology }
        let excluded = Set(excluded ?? [])
        let queues = try await mapOccupiedQueues { status, shard -> HeldMessagesRequest.Part? in
            guard status.leader == shard.node, !excluded.contains(status.group.rawValue),
                let queue = topology.queue(group: status.group)
            else { return nil }
            return HeldMessagesRequest.Part(vhost: queue.vhost, held: HeldMessages(status))
        }
        return sum(queues).map { HeldMessagesRequest.Part(vhost: String(decoding: $0.key), held: $0.value) }
    }

    private func sum(_ parts: [HeldMessagesRequest.Part]) -> [Bytes: HeldMessages] {
        Dictionary(parts.map { (Bytes($0.vhost), $0.held) }, uniquingKeysWith: +)
    }

    /// Asks the nodes for sums over the queues that they lead, and finds the last known lengths of all other queues.
    ///
    /// - Parameter request: gets the IDs of those other queues. The nodes leave them out, so that none counts twice.
    func askLeaders<Request: NodeRequest>(
        _ request: ([UInt64]) -> Request
    ) async throws -> (answers: [Request.Answer], others: [HeldMessagesRequest.Part]) {
        var peers = try await reachablePeers()
        while true {
            let (silentNodes, mayLackLeaders) = try await read { [peers] broker -> (Set<NodeID>, Bool) in
                let allNodes = Set(broker.topology.nodes.map(\.id))
                return (allNodes.subtracting(peers + [broker.nodeID]), broker.mayHaveLeaderlessQueues)
            }
            var others: [QueueRecord] = []
            if mayLackLeaders || !silentNodes.isEmpty {
                others = try await mapQueues { queue, broker -> QueueRecord? in
                    guard let leader = broker.knownLeader(of: queue) else { return queue }
                    return silentNodes.contains(leader) ? queue : nil
                }
            }
            let answers = try await askThisNode(and: peers, request(others.map(\.id)))
            let answeringPeers = answers.compactMap(\.peer)
            guard answeringPeers.count == peers.count else {
                // The sums lack the queues of a node that has only now fallen silent.
                peers = answeringPeers
                continue
            }
            var reader = QueueReader(self, count: others.count, unresponsiveNodes: silentNodes)
            var parts: [HeldMessagesRequest.Part] = []
            for batch in others.batches(of: NodeView.queueBatch) {
                for (queue, lengths) in zip(batch, try await reader.lengths(of: Array(batch))) {
                    parts.append(HeldMessagesRequest.Part(vhost: queue.vhost, held: HeldMessages(lastKnown: lengths)))
                }
            }
            return (answers.map(\.answer), parts)
        }
    }

    /// The queue lengths and traffic of the whole cluster, by virtual host name.
    func messagesOfVirtualHosts() async throws -> [Bytes: HeldMessages] {
        let (answers, others) = try await askLeaders { HeldMessagesRequest(excluded: $0) }
        return sum(answers.flatMap { $0 } + others)
    }
}
