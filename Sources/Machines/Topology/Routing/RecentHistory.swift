import HashTreeCollections
import Primitives

/// `x-recent-history`: a fanout exchange that keeps its latest messages for later bindings. It stores them in a
/// dedicated replicated queue, which is created and deleted with the exchange. No consumer removes them, and no policy
/// expires or dead-letters them.
enum RecentHistory {
    /// Clients may not declare queues of such names.
    fileprivate static let prefix = "amq.recent-history."
    /// The maximum length in bytes of the exchange's name, which leaves room for the prefix.
    static let nameLimit = 255 - prefix.utf8.count
    /// The default history length, as in RabbitMQ.
    fileprivate static let length: Int64 = 20
    /// The number of replicas: RabbitMQ's default initial size of a quorum queue.
    fileprivate static let replicaCount = 3
}

extension ExchangeRecord {
    /// The number of messages that a recent-history exchange keeps; nil for other types.
    package var historyLength: Int? {
        guard routingType == .recentHistory else { return nil }
        guard case .int(let length)? = arguments["x-recent-history-length"] else { return Int(RecentHistory.length) }
        return Int(clamping: length)
    }

    /// The name of the history queue; nil for other exchange types.
    package var historyQueue: String? { routingType == .recentHistory ? RecentHistory.prefix + name : nil }

    /// Why the name or history length is invalid for a recent-history exchange; nil if both are valid.
    var historyProblem: String? {
        guard name.utf8.count <= RecentHistory.nameLimit else {
            return "the name of a recent-history exchange must not be longer than \(RecentHistory.nameLimit) bytes"
        }
        switch arguments["x-recent-history-length"] {
        case nil: return nil
        case .int(let length)? where length > 0: return nil
        case let other?:
            return "Invalid argument \(other.text), 'x-recent-history-length' must be a positive integer"
        }
    }
}

extension QueueRecord {
    /// Whether this is the history queue of a recent-history exchange.
    package var isHistory: Bool { name.utf8.starts(with: RecentHistory.prefix.utf8) }
}

extension TopologyState {
    mutating func ensureHistoryQueue(of exchange: ExchangeRecord, at time: WallTime, _ changes: inout [TopologyChange])
    {
        let vhost = Bytes(exchange.vhost)
        guard let name = exchange.historyQueue, let length = exchange.historyLength,
            hosts[vhost]?.queues[Bytes(name)] == nil
        else { return }
        let memberNodes = nodes.keys.filter { isMember($0) }.sorted()
        let stayingNodes = memberNodes.filter { !isDeparting($0, at: time) }
        let candidates = stayingNodes.isEmpty ? memberNodes : stayingNodes
        guard !candidates.isEmpty else { return }
        let start = Int(lastID % UInt64(candidates.count))
        // Without zones only the rotation decides, because nodes of earlier releases must choose the same members.
        var placer = ReplicaPlacer(zones: zones, loads: zones.isEmpty ? [:] : placements.replicaCounts)
        let members = placer.newGroup(
            size: RecentHistory.replicaCount, anchor: nil, live: Array(candidates[start...] + candidates[..<start]))
        let declaration = QueueDeclaration(
            vhost: exchange.vhost, name: name, durable: true, autoDelete: false,
            arguments: ["x-max-length": .int(Int64(length)), "x-queue-type": .string(QueueType.quorum.rawValue)],
            placement: .quorum(members: members.sorted(), preferredLeader: members[members.startIndex]),
            user: exchange.user)
        _ = create(declaration, at: time, &changes)
    }

    mutating func deleteHistoryQueues(_ changes: inout [TopologyChange]) {
        var cursor = 0
        while cursor < changes.count {
            if case .exchangeDeleted(let exchange) = changes[cursor], let name = exchange.historyQueue {
                _ = deleteQueue(vhost: exchange.vhost, name: name, expected: nil, &changes)
            }
            cursor += 1
        }
    }
}
