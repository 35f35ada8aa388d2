import HashTreeCollections
import Primitives

/// `x-recent-history`: an exchange that sends to all that is bound and remembers its last messages, for whoever is
/// bound later. They wait in a replicated queue of its own, which comes and goes with it; no consumer takes them out,
/// and no policy makes them expire or dead letters.
enum RecentHistory {
    /// Clients may not declare queues of such names.
    fileprivate static let prefix = "amq.recent-history."
    /// Bytes of an exchange's name that leave room for the prefix.
    static let nameLimit = 255 - prefix.utf8.count
    /// RabbitMQ's.
    fileprivate static let length: Int64 = 20
    /// As RabbitMQ's quorum queues begin.
    fileprivate static let copies = 3
}

extension ExchangeRecord {
    /// Messages that it remembers; nil for those of other types.
    package var historyLength: Int? {
        guard routingType == .recentHistory else { return nil }
        guard case .int(let length)? = arguments["x-recent-history-length"] else { return Int(RecentHistory.length) }
        return Int(clamping: length)
    }

    /// The queue that has them.
    package var historyQueue: String? { routingType == .recentHistory ? RecentHistory.prefix + name : nil }

    /// Why it cannot remember what it is to; nil when it can.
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
    /// Whether it has the last messages of an exchange.
    package var isHistory: Bool { name.utf8.starts(with: RecentHistory.prefix.utf8) }
}

extension TopologyState {
    /// Makes the queue for what an exchange remembers, where there is none.
    mutating func keepHistory(of exchange: ExchangeRecord, at time: WallTime, _ changes: inout [TopologyChange]) {
        let vhost = Bytes(exchange.vhost)
        guard let name = exchange.historyQueue, let length = exchange.historyLength,
            hosts[vhost]?.queues[Bytes(name)] == nil
        else { return }
        let candidates = nodes.keys.filter { isMember($0) }.sorted()
        guard !candidates.isEmpty else { return }
        let start = Int(lastID % UInt64(candidates.count))
        let members = (candidates[start...] + candidates[..<start]).prefix(RecentHistory.copies)
        let declaration = QueueDeclaration(
            vhost: exchange.vhost, name: name, durable: true, autoDelete: false,
            arguments: ["x-max-length": .int(Int64(length)), "x-queue-type": .string(QueueType.quorum.rawValue)],
            placement: .quorum(members: members.sorted(), preferredLeader: members[members.startIndex]),
            user: exchange.user)
        _ = create(declaration, at: time, &changes)
    }

    /// The histories of exchanges that are gone go with them.
    mutating func forgetHistories(_ changes: inout [TopologyChange]) {
        var cursor = 0
        while cursor < changes.count {
            if case .exchangeDeleted(let exchange) = changes[cursor], let name = exchange.historyQueue {
                _ = deleteQueue(vhost: exchange.vhost, name: name, expected: nil, &changes)
            }
            cursor += 1
        }
    }
}
