import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

/// Asks a node for the numbers by which a list of queues is sorted. Queues for which the number is 0 are left out.
struct QueueRanksRequest: NodeRequest {
    static let name = "queue-ranks"
    var visitsManyQueues: Bool { true }

    /// The paths of the JSON fields whose sum is a queue's rank.
    let fields: [[String]]
    /// The requesting node. As in the queue list, its replicas report their queues, and the leaders report all others.
    let asker: UInt16

    struct Rank: Codable, Sendable {
        var group: UInt64
        var value: Double
    }

    private typealias Statistic = @Sendable (GroupStatus, QueueMonitor) -> Double

    /// Returns nil unless all fields are numbers that are 0 for an empty, unused queue.
    init?(fields: [[String]], asker: NodeID) {
        guard fields.allSatisfy({ Self.statisticReader(at: $0) != nil }) else { return nil }
        self.fields = fields
        self.asker = asker.rawValue
    }

    private static func statisticReader(at path: [String]) -> Statistic? {
        switch path {
        case ["messages"]: return { status, _ in Double(status.messagesReady + status.messagesUnacknowledged) }
        case ["messages_ready"]: return { status, _ in Double(status.messagesReady) }
        case ["messages_unacknowledged"]: return { status, _ in Double(status.messagesUnacknowledged) }
        case ["messages_delayed"]: return { status, _ in Double(status.messagesDelayed) }
        case ["messages_dlx"]: return { status, _ in Double(status.messagesDead) }
        case ["consumers"]:
            return { $1.streamSummary(of: $0.group)?.isHistory == false ? 0 : Double($0.consumers) }
        case ["message_bytes"]:
            return { status, queues in
                let details = queues.details(of: status.group, readsHead: false)
                if let stream = details?.stream, !stream.isHistory { return Double(stream.dataBytes) }
                return Double(details?.messageBytes ?? 0)
            }
        default:
            let statistic = MessageStatistic.ofQueues.first { path == ["message_stats", $0.name + "_details", "rate"] }
            guard let statistic else { return nil }
            return { status, _ in JSON(rate: status.rates.of(statistic.count)).rate }
        }
    }

    /// A stream can have several ranks, which add up, because each node counts its own consumers.
    func answer(_ view: NodeView) async throws -> [Rank] {
        let readers = fields.compactMap { Self.statisticReader(at: $0) }
        let asker = NodeID(rawValue: asker)
        let topology = try await view.read { $0.topology }
        let ranks = try await view.mapOccupiedQueues { status, shard -> Rank? in
            if shard.node != asker {
                guard status.leader == shard.node, topology.queue(group: status.group)?.replica(on: asker) == nil
                else { return nil }
            }
            let value = readers.reduce(0) { $0 + $1(status, shard.queues) }
            return value == 0 ? nil : Rank(group: status.group.rawValue, value: value)
        }
        guard fields.contains(["consumers"]) else { return ranks }
        let streams = try await view.streamConsumers().filter { topology.queue(group: $0.key)?.type == .stream }
        return ranks + streams.map { Rank(group: $0.key.rawValue, value: Double($0.value.count)) }
    }
}
