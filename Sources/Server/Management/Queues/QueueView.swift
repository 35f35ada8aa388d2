import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// A queue in RabbitMQ's JSON: one object with the members of all its parts.
@dynamicMemberLookup
struct QueueView: ResponseEncodable, Sendable {
    var summary: QueueSummary
    var details: QueueAttributes
    var usage = QueueUsage()
    var stream = StreamUsage()
    var delivery = DeliveryStatistics()
    /// The longest and the blocked message groups, for the queue diagnosis. They are not encoded.
    var messageGroups: [MessageGroupInfo] = []
    /// The lag of each active consumer of a stream. It is not encoded.
    var consumerLags: [UInt64] = []
    /// The blocked dead letters, for the queue diagnosis. They are not encoded.
    var blockedLetters: QueueDiagnosisInput.BlockedDeadLetters?

    /// - Parameter isBrief: whether the lengths are the only statistics that are needed.
    init(_ record: QueueRecord, _ broker: NodeBroker, isBrief: Bool = false) {
        self.init(withoutStatistics: record, broker)
        guard let status = broker.statusOfFilledReplica(of: record) else { return }
        if isBrief {
            summary.show(QueueLengths(status))
        } else if let numbers = QueueStatistics(of: record.group, broker) {
            show(numbers)
        }
    }

    init(withoutStatistics record: QueueRecord, _ broker: NodeBroker) {
        summary = QueueSummary(record, broker)
        details = QueueAttributes(record, broker)
    }

    subscript<Value>(dynamicMember member: KeyPath<QueueSummary, Value>) -> Value { summary[keyPath: member] }
    subscript<Value>(dynamicMember member: KeyPath<QueueAttributes, Value>) -> Value { details[keyPath: member] }

    func encode(to encoder: any Encoder) throws {
        try summary.encode(to: encoder)
        try details.encode(to: encoder)
        try usage.encode(to: encoder)
        try stream.encode(to: encoder)
        try DeliveryView(delivery).encode(to: encoder)
    }

    /// The queue's JSON value at a path. Common sort keys avoid encoding the whole queue.
    func value(at path: [String]) -> JSON {
        switch path.first {
        case "vhost": .string(summary.vhost)
        case "state": .string(summary.state)
        case "leader": summary.leader.map { .string($0) } ?? .null
        case "messages": .integer(Int64(summary.messages ?? 0))
        case "messages_ready": .integer(Int64(summary.messages_ready ?? 0))
        case "messages_unacknowledged": .integer(Int64(summary.messages_unacknowledged ?? 0))
        case "message_bytes": .integer(Int64(details.message_bytes ?? 0))
        case "consumers": .integer(Int64(summary.consumers ?? 0))
        case "message_stats": (summary.message_stats ?? .null)[path: path.dropFirst()]
        default: (try? JSON(of: self, members: Set(path.prefix(1))))?[path: path] ?? .null
        }
    }

    mutating func show(_ numbers: QueueStatistics) {
        summary.show(numbers)
        details.show(numbers, isQuorum: summary.type == "quorum")
        usage.show(numbers)
        stream.show(numbers)
        delivery = numbers.delivery ?? DeliveryStatistics()
        blockedLetters = numbers.blocked_letters
    }

    /// For a queue of which no replica has answered.
    mutating func show(lastKnown lengths: QueueLengths?) {
        summary.counts_stale = true
        if let lengths { summary.show(lengths) }
    }
}

/// How a queue's messages and consumers are doing, for monitors.
struct QueueUsage: Encodable, Sendable {
    var message_bytes_ready: Int?
    var message_bytes_unacknowledged: Int?
    var head_message_timestamp = JSON.null
    /// When the queue became idle; omitted while it is in use.
    var idle_since: String?
    var consumer_capacity = 0.0
    /// The older name of `consumer_capacity`.
    var consumer_utilisation = 0.0
    var single_active_consumer_tag = JSON.null
    var single_active_consumer_id: String?
    var exclusive_consumer_tag = JSON.null
    var deduplication_keys = 0

    mutating func show(_ numbers: QueueStatistics) {
        message_bytes_ready = numbers.message_bytes_ready
        message_bytes_unacknowledged = numbers.message_bytes_unacknowledged
        head_message_timestamp = numbers.head_message_timestamp.map { .integer(Int64(clamping: $0)) } ?? .null
        deduplication_keys = numbers.deduplication_keys ?? 0
        idle_since = numbers.idle_since
        consumer_capacity = numbers.consumer_capacity ?? 0
        consumer_utilisation = consumer_capacity
        single_active_consumer_tag = numbers.active_tag.map { .string($0) } ?? .null
        single_active_consumer_id = numbers.active_id
        exclusive_consumer_tag = numbers.exclusive_tag.map { .string($0) } ?? .null
    }
}

/// A queue's settings, and the statistics that the command line does not read.
struct QueueAttributes: Encodable, Sendable {
    var durable: Bool
    var arguments: JSON
    /// The name of the matching policy, or null.
    var policy: JSON
    var operator_policy: JSON
    var effective_policy_definition: JSON
    /// The zones whose loss would leave a replicated queue without a majority.
    var critical_zones: [String]
    /// Present, and true, for a queue without a type that has the defaults of a classic queue.
    var classic_defaults: Bool?
    /// The settings that do not apply to the queue, although that may be expected; omitted if there are none.
    var warnings: [String]?
    var messages_ready_details = JSON(rate: 0)
    var messages_unacknowledged_details = JSON(rate: 0)
    var message_bytes: Int?
    /// Consumers are listed only in the response about a single queue.
    var consumer_details: [ConsumerView]?
    /// Without a delivery limit, a quorum queue shows `unlimited` and a classic queue null. Null also means unknown.
    var delivery_limit = JSON.null
    /// The messages removed without an acknowledgement since the leader's node started.
    var messages_ended: JSON?

    init(_ record: QueueRecord, _ broker: NodeBroker) {
        let topology = broker.topology
        durable = record.durable
        arguments = JSON(record.arguments)
        policy = topology.policy(.user, of: record).map { .string($0.name) } ?? .null
        operator_policy = topology.policy(.operator, of: record).map { .string($0.name) } ?? .null
        effective_policy_definition = JSON(topology.effectivePolicy(of: record))
        let zones = [record.members, record.holders].flatMap(topology.criticalZones)
        critical_zones = record.isTransient ? [] : Set(zones).sorted()
        if topology.hasClassicDefaults(record) { classic_defaults = true }
        let ignoredSettings = broker.loop.map { IgnoredSettings.of(record, in: topology, $0.configuration) } ?? []
        if !ignoredSettings.isEmpty { warnings = ignoredSettings }
    }

    mutating func show(_ numbers: QueueStatistics, isQuorum: Bool) {
        messages_ready_details = JSON(rate: numbers.ready_rate ?? 0)
        messages_unacknowledged_details = JSON(rate: numbers.unacknowledged_rate ?? 0)
        message_bytes = numbers.message_bytes
        delivery_limit = numbers.delivery_limit.map { .integer(Int64($0)) } ?? (isQuorum ? "unlimited" : .null)
        messages_ended = numbers.messages_ended
    }
}

extension QueueSummary {
    fileprivate init(_ record: QueueRecord, _ broker: NodeBroker) {
        self.init()
        let topology = broker.topology
        func name(_ node: NodeID) -> String { Nodes.name(of: node, in: topology) }
        self.name = record.name
        vhost = record.vhost
        type = record.type == .stream ? "stream" : record.hasClassicRules ? "classic" : "quorum"
        auto_delete = record.autoDelete
        if record.autoDelete && !record.isTransient { replicated = true }
        exclusive = record.isExclusive
        let replicas = ReplicaSet(record.replicas, in: topology)
        (members, joining, leaving) = (replicas.members, replicas.joining, replicas.leaving)
        online = record.members.filter { broker.isOnline($0, for: record) }.map(name)
        leader = broker.knownLeader(of: record).map(name)
        node = leader
        state = broker.state(of: record).rawValue
        messages_details = JSON(rate: 0)
    }

    fileprivate mutating func show(_ lengths: QueueLengths) {
        messages_ready = lengths.ready
        messages_unacknowledged = lengths.unacknowledged
        messages = lengths.ready + lengths.unacknowledged
        consumers = lengths.consumers
    }

    fileprivate mutating func show(_ numbers: QueueStatistics) {
        show(QueueLengths(numbers))
        if numbers.is_stale == true || state == QueueAvailability.minority.rawValue { counts_stale = true }
        messages_details = JSON(rate: (numbers.ready_rate ?? 0) + (numbers.unacknowledged_rate ?? 0))
        messages_delayed = numbers.messages_delayed
        messages_dlx = numbers.messages_dlx
        message_stats = numbers.message_stats
        paused = numbers.delivery?.isPaused ?? false
        guard let stream = numbers.stream else { return }
        first_offset = stream.first_offset
        first_timestamp = stream.first_timestamp
        disk_bytes = stream.disk_bytes
    }
}

extension NodeView {
    /// The queue that a path names. Throws 404, or 401 for a virtual host that the principal does not see.
    func queue(_ context: ManagementContext) async throws -> QueueRecord {
        let (vhost, topology) = try await virtualHost(context)
        guard let record = topology.queue(try context.part("name"), vhost: vhost) else { throw HTTPError(.notFound) }
        return record
    }

    /// Describes a queue with the consumers of all users. The caller must filter them.
    func describeWithConsumers(_ record: QueueRecord) async throws -> QueueView {
        var queue = try await describe([record])[0]
        let queueName = ConsumerView.Queue(name: record.name, vhost: record.vhost)
        queue.details.consumer_details = try await askAllNodes(ConsumersRequest(queue: queueName)).joined().filter {
            $0.queue == queueName
        }
        .map { $0.marked(active: queue.usage.single_active_consumer_id) }
        return queue
    }

    /// Describes queues, with the statistics that `QueueReader` finds.
    func describe(_ queues: [QueueRecord], for query: ListQuery? = nil) async throws -> [QueueView] {
        var reader = QueueReader(self, count: queues.count, for: query)
        var views: [QueueView] = []
        for batch in queues.batches(of: NodeView.queueBatch) { views += try await reader.describe(Array(batch)) }
        return views
    }
}
