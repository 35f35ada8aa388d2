import Gateway
import Hummingbird
import ManagementFormat
import Primitives
import QuorumQueue
import Replication
import Topology

/// What a queue holds and does, in RabbitMQ's JSON: what only nodes with a replica know.
struct QueueNumbers: Codable, Sendable {
    var group: UInt64
    var messages_ready: Int
    var messages_unacknowledged: Int
    var messages_delayed: Int
    var messages_dlx: Int
    /// Of the log entries that hold messages which the queue still has.
    var message_bytes: Int
    var consumers: Int
    var delivery_limit: Int?
    var message_stats: JSON
    /// Messages a second by which they grow; nil from an older release.
    var ready_rate: Double?
    var unacknowledged_rate: Double?
    /// See `JSON.init(_: QueueEndings)`; nil from an older release.
    var messages_ended: JSON?

    init(_ status: GroupStatus, in shard: Shard) {
        group = status.group.rawValue
        messages_ready = status.messagesReady
        messages_unacknowledged = status.messagesUnacknowledged
        messages_delayed = status.messagesDelayed
        messages_dlx = status.messagesDead
        message_bytes = shard.neededBytes(of: status.group)
        consumers = status.consumers
        delivery_limit = status.deliveryLimit
        let (traffic, rates) = (status.traffic, status.rates)
        ready_rate = rates.ready
        unacknowledged_rate = rates.unacknowledged
        messages_ended = JSON(traffic.endings)
        message_stats = JSON(statistics: [
            ("publish", traffic.published, rates.published), ("deliver_get", traffic.delivered, rates.delivered),
            ("redeliver", traffic.redelivered, rates.redelivered), ("ack", traffic.acknowledged, rates.acknowledged),
        ])
    }
}

extension JSON {
    /// Counts with what they grow by in a second, as RabbitMQ writes them: `publish` and `publish_details`.
    init(statistics: [(name: String, count: UInt64, rate: Double)]) {
        var members: [String: JSON] = [:]
        for (name, count, rate) in statistics {
            members[name] = .integer(Int64(clamping: count))
            members[name + "_details"] = JSON(rate: rate)
        }
        self = .object(members)
    }

    /// What left a queue other than by an acknowledgement: how many expired, were rejected, were beyond the limit or
    /// failed too often, how many of these are gone for good as nobody takes dead letters, and how many were purged.
    fileprivate init(_ endings: QueueEndings) {
        func count(_ reason: DeathReason) -> JSON {
            .integer(Int64(clamping: endings.dropped[reason] + endings.buried[reason]))
        }
        let dropped = DeathReason.allCases.reduce(0) { $0 + endings.dropped[$1] }
        self = [
            "expired": count(.expired), "rejected": count(.rejected), "maxlen": count(.maxlen),
            "delivery_limit": count(.deliveryLimit), "dropped": .integer(Int64(clamping: dropped)),
            "purged": .integer(Int64(clamping: endings.purged)),
        ]
    }

    /// What something grows by in a second, as RabbitMQ writes it.
    init(rate: Double) { self = ["rate": .number((rate * 10).rounded() / 10)] }

    /// The same read again; 0 where there is none.
    var rate: Double { self["rate"]?.double ?? 0 }
}

/// Asks a node for the queues that it leads of these.
struct QueuesQuestion: PeerQuestion {
    static let name = "queues"

    var groups: [UInt64]

    func answer(_ view: NodeView) async throws -> [QueueNumbers] {
        try await view.look { [groups] broker in
            let shard = broker.replication.shard
            return groups.compactMap { group in
                guard let status = shard.status(of: GroupID(group)), status.leader == shard.node else { return nil }
                return QueueNumbers(status, in: shard)
            }
        }
    }
}

/// A queue in RabbitMQ's JSON.
struct QueueView: ResponseEncodable, Sendable {
    var name: String
    var vhost: String
    var type: String
    var durable: Bool
    var auto_delete: Bool
    var exclusive: Bool
    var arguments: JSON
    /// The name, or null.
    var policy: JSON
    var operator_policy: JSON
    var effective_policy_definition: JSON
    /// `running`, `minority` when too few members are up, `down` without a leader.
    var state: String
    var node: String?
    var leader: String?
    var members: [String]
    var online: [String]
    var messages = 0
    var messages_ready = 0
    var messages_unacknowledged = 0
    var messages_details = JSON(rate: 0)
    var messages_ready_details = JSON(rate: 0)
    var messages_unacknowledged_details = JSON(rate: 0)
    var messages_delayed = 0
    var messages_dlx = 0
    var message_bytes = 0
    var consumers = 0
    /// Where one queue is asked for.
    var consumer_details: [ConsumerView]?
    /// Null for none.
    var delivery_limit = JSON.null
    /// Left out when no node that has it answers.
    var message_stats: JSON?
    /// What left it other than by an acknowledgement, since its leader's node started.
    var messages_ended: JSON?

    init(_ record: QueueRecord, _ broker: NodeBroker) {
        let topology = broker.topology
        func name(_ node: NodeID) -> String { Nodes.name(of: node, in: topology) }
        self.name = record.name
        vhost = record.vhost
        type = record.hasClassicRules ? "classic" : "quorum"
        durable = record.durable
        auto_delete = record.autoDelete
        exclusive = record.isExclusive
        arguments = JSON(record.arguments)
        policy = topology.policy(.user, of: record).map { .string($0.name) } ?? .null
        operator_policy = topology.policy(.operator, of: record).map { .string($0.name) } ?? .null
        effective_policy_definition = JSON(topology.effectivePolicy(of: record))
        members = record.members.map(name)
        let up = record.members.filter { broker.isUp($0) }
        online = up.map(name)
        leader = broker.knownLeader(of: record).map(name)
        node = leader
        if !record.isTransient && up.count <= record.members.count / 2 {
            state = "minority"
        } else {
            state = leader == nil ? "down" : "running"
        }
        let shard = broker.replication.shard
        if let status = shard.status(of: record.group) { show(QueueNumbers(status, in: shard)) }
    }

    /// What its JSON has at a path; quick for what lists are mostly sorted by.
    func value(at path: [String]) -> JSON {
        switch path.first {
        case "vhost": .string(vhost)
        case "state": .string(state)
        case "leader": leader.map { .string($0) } ?? .null
        case "messages": .integer(Int64(messages))
        case "messages_ready": .integer(Int64(messages_ready))
        case "messages_unacknowledged": .integer(Int64(messages_unacknowledged))
        case "message_bytes": .integer(Int64(message_bytes))
        case "consumers": .integer(Int64(consumers))
        case "message_stats": (message_stats ?? .null)[path: path.dropFirst()]
        default: (try? JSON(of: self))?[path: path] ?? .null
        }
    }

    mutating func show(_ numbers: QueueNumbers) {
        messages_ready = numbers.messages_ready
        messages_unacknowledged = numbers.messages_unacknowledged
        messages = messages_ready + messages_unacknowledged
        let (ready, unacknowledged) = (numbers.ready_rate ?? 0, numbers.unacknowledged_rate ?? 0)
        messages_details = JSON(rate: ready + unacknowledged)
        messages_ready_details = JSON(rate: ready)
        messages_unacknowledged_details = JSON(rate: unacknowledged)
        messages_delayed = numbers.messages_delayed
        messages_dlx = numbers.messages_dlx
        message_bytes = numbers.message_bytes
        consumers = numbers.consumers
        delivery_limit = numbers.delivery_limit.map { .integer(Int64($0)) } ?? .null
        message_stats = numbers.message_stats
        messages_ended = numbers.messages_ended
    }
}

extension NodeView {
    /// Describes queues; those without a replica here with the words of the nodes that lead them.
    ///
    /// - Parameter isMeant: whether a queue belongs to the answer.
    func queues(_ isMeant: @escaping @Sendable (QueueRecord, NodeBroker) -> Bool) async throws -> [QueueView] {
        try await describe(try await lookAtQueues { queue, broker in isMeant(queue, broker) ? queue : nil })
    }

    /// The queue that a path names.
    ///
    /// - Throws: 404, and 401 for a virtual host that the visitor does not see.
    func queue(_ context: ManagementContext) async throws -> QueueRecord {
        let (vhost, topology) = try await virtualHost(context)
        guard let record = topology.queue(try context.part("name"), vhost: vhost) else { throw HTTPError(.notFound) }
        return record
    }

    /// With the consumers of all users.
    func describeWithConsumers(_ record: QueueRecord) async throws -> QueueView {
        var queue = try await describe([record])[0]
        let own = ConsumerView.Queue(name: record.name, vhost: record.vhost)
        queue.consumer_details = try await askAll(ConsumersQuestion(queue: own)).joined().filter { $0.queue == own }
        return queue
    }

    func describe(_ queues: [QueueRecord]) async throws -> [QueueView] {
        var views = try await inPortions(queues) { QueueView($0, $1) }
        var distant: [UInt64: Int] = [:]
        for (place, view) in views.enumerated() where view.message_stats == nil {
            distant[queues[place].group.rawValue] = place
        }
        guard !distant.isEmpty else { return views }
        for numbers in try await askAll(QueuesQuestion(groups: distant.keys.sorted())).flatMap({ $0 }) {
            if let place = distant[numbers.group] { views[place].show(numbers) }
        }
        return views
    }
}
