import Gateway
import GatewayHost
import History
import Hummingbird
import ManagementFormat
import NodeRuntime
import NodeTypes
import Primitives
import Replication
import Topology

/// `/api/queues/VHOST/NAME/why`, and `diagnosis` in the queue list: why a queue's messages pile up or disappear.
struct QueueDiagnoses {
    /// The largest page of the queue list that can be diagnosed in one request.
    static let largestPage = 100
    /// Each request for consumers scans all of a node's consumers. Above this many queues, one request serves them all.
    private static let maxPerQueueRequests = 3
    /// Finding the longest message groups visits all of them. The queue list does so only up to this many per queue.
    private static let maxGroupsInListing = 10_000

    let view: NodeView

    private struct FindingView: ResponseEncodable {
        var cause: String
        var sentence: String
        /// Milliseconds since 1970.
        var since: Int?
        /// All findings, most serious first. Only the top-level object has this field.
        var findings: [FindingView]?

        init(_ finding: Finding) {
            cause = finding.cause.rawValue
            sentence = finding.sentence
            since = finding.since.map { $0 * 1_000 }
        }
    }

    /// The cluster state that the diagnoses of all queues share.
    private struct ClusterStatus: Sendable {
        var topology: Topology
        var node: NodeID
        var isInMajority: Bool
        /// Seconds since 1970.
        var now: Int
        /// The unreachable nodes, each with the time at which this process lost contact, if its journal has it.
        var down: [NodeID: Int?] = [:]
        var alarms: [(node: NodeID, resource: String)]
        var blocksAllPublishers: Bool

        init(_ broker: NodeBroker) {
            topology = broker.topology
            node = broker.nodeID
            isInMajority = broker.isInMajority
            now = Int(broker.clusterMilliseconds(at: .now, WallClock()) / 1_000)
            blocksAllPublishers = broker.loop?.alarms.reason != nil
            alarms = (broker.loop?.alarms.alarmedNodes ?? []).flatMap { node in
                (broker.loop?.alarms.resources(of: node)?.alarms.resources ?? []).map {
                    (node: node, resource: $0.rawValue)
                }
            }
            for peer in topology.nodes where !broker.reaches(peer.id) {
                down.updateValue(broker.lastContactLoss(of: peer.id), forKey: peer.id)
            }
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("queues/:vhost/:name/why") { _, context in
            let record = try await view.queue(context)
            var queue = try await view.describeWithConsumers(record)
            if queue.delivery.groups > 0 || queue.delivery.parkedGroups > 0 {
                queue.messageGroups = try await notableMessageGroups(of: record, for: context.principal)
            }
            let clusterStatus = try await view.read { ClusterStatus($0) }
            let history = await view.metricsHistory.history
            try await authorizeRoutingKeys(around: [record], [queue], history, for: context.principal)
            let findings = diagnosisInfo(of: record, queue, clusterStatus, history, context.principal).findings.map(
                FindingView.init)
            var answer = findings[0]
            answer.findings = findings
            return answer
        }
    }

    /// Adds the most serious finding to each item of a page of the queue list.
    func add(to items: [JSON], for principal: Principal) async throws -> [JSON] {
        let clusterStatus = try await view.read { ClusterStatus($0) }
        let history = await view.metricsHistory.history
        let found = items.indices.compactMap { index in
            clusterStatus.topology.queue(items[index]["name"]?.string ?? "", vhost: items[index]["vhost"]?.string ?? "")
                .map { (index: index, record: $0) }
        }
        let queues = try await withConsumers(try await view.describe(found.map(\.record)))
        try await authorizeRoutingKeys(around: found.map(\.record), queues, history, for: principal)
        let groupedQueues = zip(found, queues).filter {
            (1...QueueDiagnoses.maxGroupsInListing).contains($1.delivery.groups)
        }
        let request = MessageGroupsRequest(queues: groupedQueues.map { $0.0.record.group.rawValue })
        let groups = groupedQueues.isEmpty ? [] : try await view.askAllNodes(request).flatMap { $0 }
        var items = items
        for case (let (index, record), var queue) in zip(found, queues) {
            queue.messageGroups = groups.first { $0.queue == record.group.rawValue }?.groups ?? []
            let finding = diagnosisInfo(of: record, queue, clusterStatus, history, principal).findings[0]
            items[index] = items[index].setting("diagnosis", to: try JSON(of: FindingView(finding)))
        }
        return items
    }

    /// The longest and the blocked groups. Their keys are message content, and need the read permission on the queue.
    private func notableMessageGroups(of queue: QueueRecord, for principal: Principal) async throws
        -> [MessageGroupInfo]
    {
        try await view.awaitAuthorization(for: principal, in: queue.vhost) { access, _ in
            _ = access.allows(.read, queue: queue.name)
        }
        let groupBy = try await view.read { broker -> String? in
            guard let loop = broker.loop, principal.mayEnter(queue.vhost, broker.topology),
                Access(loop, principal, vhost: queue.vhost).allows(.read, queue: queue.name),
                case .string(let text)? = broker.topology.effectiveArguments(of: queue)["group-by"]
            else { return nil }
            return text
        }
        let request = MessageGroupsRequest(queues: [queue.group.rawValue], groupBy: groupBy)
        return try await view.askAllNodes(request).joined().first?.groups ?? []
    }

    /// Has the user's login backend decide which unroutable routing keys the user may see.
    private func authorizeRoutingKeys(
        around queues: [QueueRecord], _ views: [QueueView], _ history: ClusterHistory, for principal: Principal
    )
        async throws
    {
        try await view.awaitAuthorization(for: principal, in: "") { _, topology in
            for queue in queues { _ = QueueDiagnoses.losses(around: queue, in: topology, history, for: principal) }
            for queue in views { _ = QueueDiagnoses.blockage(of: queue, in: topology, for: principal) }
        }
    }

    /// Fetches consumers only for queues that hold messages. An empty queue's diagnosis does not use them.
    private func withConsumers(_ queues: [QueueView]) async throws -> [QueueView] {
        let names = queues.map { ConsumerView.Queue(name: $0.name, vhost: $0.vhost) }
        let indexesNeedingConsumers = queues.indices.filter {
            queues[$0].consumers != 0 && queues[$0].messages != 0 && queues[$0].type != "stream"
        }
        var queues = queues
        var allConsumers: [ConsumerView]?
        if indexesNeedingConsumers.count > QueueDiagnoses.maxPerQueueRequests {
            allConsumers = try await view.askAllNodes(ConsumersRequest(queue: nil)).flatMap { $0 }
        }
        for index in indexesNeedingConsumers {
            let candidates =
                if let allConsumers { allConsumers } else {
                    try await view.askAllNodes(ConsumersRequest(queue: names[index])).flatMap { $0 }
                }
            queues[index].details.consumer_details = candidates.filter { $0.queue == names[index] }
        }
        return queues
    }

    private func diagnosisInfo(
        of record: QueueRecord, _ queue: QueueView, _ clusterStatus: ClusterStatus, _ history: ClusterHistory,
        _ principal: Principal
    ) -> QueueDiagnosisInput {
        let topology = clusterStatus.topology
        func name(_ node: NodeID) -> String { Nodes.name(of: node, in: topology) }
        func since(_ kind: Mark.Kind, _ node: NodeID, _ name: String = "") -> Int? {
            guard let last = history.marks.last(where: { $0.node == node && $0.name == name }), last.kind == kind
            else { return nil }
            // A process that exits during an alarm never records that the alarm cleared.
            let hasRestarted = history.marks.contains { $0.node == node && $0.kind == .started && $0.time > last.time }
            return hasRestarted ? nil : last.time
        }
        // A mark that this node recorded while in a minority carries this node's name.
        func unreachableSince(of node: NodeID) -> Int? {
            ["", name(clusterStatus.node)].compactMap { since(.lost, node, $0) }.max()
        }
        var info = QueueDiagnosisInput(now: clusterStatus.now)
        let voters = topology.voters(among: record.holders)
        info.members = voters.count
        info.lostReplicas = voters.filter { topology.isReplicaLost(ofQueue: record.id, on: $0) }.map(name)
        // Prefer the event journal: the metrics history lags by seconds, and may still show an earlier outage.
        info.down = voters.compactMap { node in
            clusterStatus.down[node].map { (name(node), $0 ?? unreachableSince(of: node)) }
        }
        if !clusterStatus.isInMajority { info.minorityNode = name(clusterStatus.node) }
        info.alarms = clusterStatus.alarms.filter {
            clusterStatus.blocksAllPublishers || record.members.contains($0.node)
        }
        .map { (name($0.node), $0.resource, since(.alarmRaised, $0.node, $0.resource)) }
        info.history = history.times.map { (history[.queue(record.group)].points, $0.upperBound) }
        info.setStatistics(queue)
        info.setLimits(of: record, in: topology)
        info.blockedLetters = QueueDiagnoses.blockage(of: queue, in: topology, for: principal)
        info.losses = QueueDiagnoses.losses(around: record, in: topology, history, for: principal)
        return info
    }

    /// The queue's blocked dead letters, with their routing key only if the user may read such messages.
    private static func blockage(
        of queue: QueueView, in topology: Topology, for principal: Principal
    ) -> QueueDiagnosisInput.BlockedDeadLetters? {
        guard var blockage = queue.blockedLetters, let record = topology.queue(queue.name, vhost: queue.vhost),
            case .string(let exchange)? = topology.effectiveArguments(of: record)["dead-letter-exchange"]
        else { return nil }
        if let key = blockage.key, !principal.mayRead(key: key, exchange: exchange, vhost: queue.vhost, topology) {
            blockage.key = nil
        }
        return blockage
    }

    /// Recent unroutable traffic at the queue's source exchanges, or in its whole virtual host if it has no bindings.
    private static func losses(
        around queue: QueueRecord, in topology: Topology, _ history: ClusterHistory, for principal: Principal
    ) -> [QueueDiagnosisInput.UnroutableTraffic] {
        guard let end = history.times?.upperBound else { return [] }
        let bindings = topology.bindings(destination: .queue(queue.name), vhost: queue.vhost)
        var keys = Dictionary(grouping: bindings) { Bytes($0.source) }
            .mapValues { $0.map { String(decoding: $0.routingKey) } }
        if keys.isEmpty {
            for exchange in topology.exchanges(vhost: queue.vhost) { keys[Bytes(exchange.name)] = [] }
            keys[Bytes()] = [queue.name]
        }
        return keys.compactMap { exchange, keys in
            let series = history[.exchange(vhost: Bytes(queue.vhost), name: exchange)]
            guard let key = series.unroutableKey else { return nil }
            let points = series.points
            guard let run = points.lastRun(of: .unroutable, pause: 60), end - run.end <= 60 else { return nil }
            let rate = points.rate(of: .unroutable, at: end)
            let name = String(decoding: exchange)
            // A routing key is message data, so only users who could bind a queue to it may see it.
            let mayRead = principal.mayRead(key: key, exchange: name, vhost: queue.vhost, topology)
            return QueueDiagnosisInput.UnroutableTraffic(
                exchange: name,
                rate: rate > 0 ? rate : Double(run.count) / Double(end - run.start),
                since: run.start, unroutableKey: mayRead ? key : nil, keys: keys)
        }
    }
}

extension Principal {
    fileprivate func mayRead(key: String, exchange: String, vhost: String, _ topology: Topology) -> Bool {
        guard let authorization else {
            return grants == .stored && topology.allows(user: name, vhost: vhost, .read, exchange)
                && topology.allows(user: name, vhost: vhost, .read, exchange: exchange, key: key)
        }
        let exchange = exchange.isEmpty ? "amq.default" : exchange
        let requests: [PermissionRequest] = [
            .virtualHost(vhost), .resource(vhost: vhost, .exchange, name: exchange, .read),
            .topic(vhost: vhost, exchange: exchange, key: key, .read),
        ]
        return requests.allSatisfy { authorization.allows($0, now: nil) }
    }
}

extension QueueDiagnosisInput {
    fileprivate mutating func setStatistics(_ queue: QueueView) {
        hasLeader = queue.leader != nil
        hasStatistics = queue.message_stats != nil
        ready = queue.messages_ready ?? 0
        unacknowledged = queue.messages_unacknowledged ?? 0
        delayed = queue.messages_delayed ?? 0
        deadLetters = queue.messages_dlx ?? 0
        consumerCount = queue.consumers ?? 0
        bytes = queue.message_bytes ?? 0
        work.numbers = queue.delivery
        work.groups = queue.messageGroups
        work.jobs.setStatistics(queue)
        deliveryLimit = queue.delivery_limit.integer.map { Limit(Int($0)) }
        consumerLags = queue.type == "stream" ? queue.consumerLags : nil
        incompleteReplicas = queue.missing_messages ?? [:]
        // A consumer that reads a queue's history holds none of its messages.
        consumers = (queue.consumer_details ?? []).filter { $0.stream == nil }.map {
            Consumer(
                held: $0.messages_unacknowledged ?? 0, prefetch: $0.ack_required ? $0.prefetch_count : 0,
                quietSince: $0.quiet_since.map { Int(clamping: $0 / 1_000) }, acknowledges: $0.ack_required)
        }
        let statistics = queue.message_stats ?? .null
        rates = Rates(
            published: statistics["publish_details"]?.rate ?? 0,
            delivered: statistics["deliver_get_details"]?.rate ?? 0,
            redelivered: statistics["redeliver_details"]?.rate ?? 0,
            acknowledged: (statistics["settle_details"] ?? statistics["ack_details"])?.rate ?? 0,
            ready: queue.messages_ready_details.rate)
        for statistic in SampledStatistic.Owner.queue.statistics where statistic.group == "messages_ended" {
            removals[statistic.measures[0]] = UInt64(clamping: queue.messages_ended?[statistic.name]?.integer ?? 0)
        }
    }

    fileprivate mutating func setLimits(of queue: QueueRecord, in topology: Topology) {
        let arguments = topology.effectiveArguments(of: queue)
        let policies = [topology.policy(.operator, of: queue), topology.policy(.user, of: queue)].compactMap { $0 }
        func limit(_ name: String) -> Limit? {
            guard case .int(let value)? = arguments[name] else { return nil }
            return Limit(Int(clamping: value), policy: policies.first { $0.definition[name] == .int(value) }?.name)
        }
        maxLength = limit("max-length")
        maxLengthBytes = limit("max-length-bytes")
        messageTTL = limit("message-ttl")
        work.isDelayQueue = queue.isDelayQueue
        work.jobs.setRule(topology.deduplication(of: queue))
        if case .string(let text)? = arguments["group-by"] { work.groupBy = text }
        work.groupSettings = ["group-concurrency", "group-max-length", "group-delivery-rate"].filter {
            limit($0) != nil
        }
        func source(_ policy: String?) -> String { policy.map { " (policy '\($0)')" } ?? "" }
        if queue.type == .stream, case .string(let age)? = arguments["max-age"], StreamAge.milliseconds(age) != nil {
            let policy = policies.first { $0.definition["max-age"] == .string(age) }
            retention.append("after \(age)" + source(policy?.name))
        }
        if queue.type == .stream, let bytes = maxLengthBytes {
            retention.append("beyond \(Words.count(bytes.value, "byte", "bytes"))" + source(bytes.policy))
        }
        if case .string(let overflow)? = arguments["overflow"] {
            refusesWhenFull = overflow.hasPrefix("reject-publish")
        }
        if case .string(let exchange)? = arguments["dead-letter-exchange"] {
            deadLetterExchange = exchange
            if case .string(let strategy)? = arguments["dead-letter-strategy"] { deadLetterStrategy = strategy }
            lacksDeadLetterExchange = topology.exchange(exchange, vhost: queue.vhost) == nil
        }
    }
}

extension NodeBroker {
    /// When this process last lost contact with a node, in seconds since 1970. Nil if its journal does not say.
    fileprivate func lastContactLoss(of node: NodeID) -> Int? {
        let loss = mainShard.journal.records(after: 0).last { $0.event.lostNode == node }
        return loss.map { Int(clusterMilliseconds(at: $0.at, WallClock()) / 1_000) }
    }
}
