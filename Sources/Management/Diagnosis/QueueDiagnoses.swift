import Gateway
import History
import Hummingbird
import ManagementFormat
import Primitives
import Replication
import Topology

/// `/api/queues/VHOST/NAME/why`: why a queue's messages pile up or vanish, in sentences.
struct QueueDiagnoses {
    let view: NodeView

    private struct FindingView: ResponseEncodable {
        var cause: String
        var sentence: String
        /// Milliseconds since 1970.
        var since: Int?
        /// Only around them: all of them, this one first.
        var findings: [FindingView]?

        init(_ finding: Finding) {
            cause = finding.cause.rawValue
            sentence = finding.sentence
            since = finding.since.map { $0 * 1_000 }
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("queues/:vhost/:name/why") { _, context in
            let facts = try await facts(of: try await view.queue(context), for: context.visitor)
            let findings = facts.findings.map { FindingView($0) }
            var answer = findings[0]
            answer.findings = findings
            return answer
        }
    }

    private func facts(of record: QueueRecord, for visitor: Visitor) async throws -> QueueFacts {
        let queue = try await view.describeWithConsumers(record)
        let history = await view.keeper.history
        let (topology, down, alarms, now) = try await view.look { broker in
            let alarms = (broker.loop?.alarmedNodes ?? []).flatMap { node in
                (broker.loop?.resources(of: node)?.alarms.resources ?? []).map { (node: node, resource: $0.rawValue) }
            }
            let now = broker.commonMilliseconds(at: .now, WallClock())
            let down = record.members.filter { !broker.isUp($0) }.map { (node: $0, since: broker.lastLoss(of: $0)) }
            return (broker.topology, down, alarms, now)
        }
        func since(_ kind: Mark.Kind, _ node: NodeID, _ name: String = "") -> Int? {
            let last = history.marks.last { $0.node == node && $0.name == name }
            return last?.kind == kind ? last?.time : nil
        }
        var facts = QueueFacts(now: Int(now / 1_000))
        facts.members = record.members.count
        // The history learns of a loss seconds later. Until then its last mark may be that of an earlier outage.
        facts.down = down.map { (Nodes.name(of: $0.node, in: topology), $0.since ?? since(.lost, $0.node)) }
        facts.alarms = alarms.map {
            (Nodes.name(of: $0.node, in: topology), $0.resource, since(.alarmRaised, $0.node, $0.resource))
        }
        facts.history = history.times.map { (history[.queue(record.group)].points, $0.upperBound) }
        facts.take(queue)
        facts.takeLimits(of: record, in: topology)
        facts.losses = QueueDiagnoses.losses(around: record, in: topology, history, for: visitor.name)
        return facts
    }

    /// Of the exchanges that a queue is bound to; for one without bindings, of all in its virtual host.
    private static func losses(
        around queue: QueueRecord, in topology: Topology, _ history: ClusterHistory, for user: String
    ) -> [QueueFacts.Loss] {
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
            guard let key = series.lostKey else { return nil }
            let points = series.points
            guard let run = points.lastRun(of: .unroutable, pause: 60), end - run.end <= 60 else { return nil }
            let rate = points.rate(of: .unroutable, at: end)
            let name = String(decoding: exchange)
            // A routing key is part of a message: it is for who could bind a queue to get that.
            let mayRead =
                topology.allows(user: user, vhost: queue.vhost, .read, name)
                && topology.allows(user: user, vhost: queue.vhost, .read, exchange: name, key: key)
            return QueueFacts.Loss(
                exchange: name,
                rate: rate > 0 ? rate : Double(run.count) / Double(end - run.start),
                since: run.start, lostKey: mayRead ? key : nil, keys: keys)
        }
    }
}

extension QueueFacts {
    fileprivate mutating func take(_ queue: QueueView) {
        hasLeader = queue.leader != nil
        (ready, unacknowledged) = (queue.messages_ready, queue.messages_unacknowledged)
        (delayed, deadLetters, consumerCount) = (queue.messages_delayed, queue.messages_dlx, queue.consumers)
        bytes = queue.message_bytes
        deliveryLimit = queue.delivery_limit.integer.map { Limit(Int($0)) }
        consumers = (queue.consumer_details ?? []).map {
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
        for figure in SampledFigure.Owner.queue.figures where figure.group == "messages_ended" {
            endings[figure.measures[0]] = UInt64(clamping: queue.messages_ended?[figure.name]?.integer ?? 0)
        }
    }

    fileprivate mutating func takeLimits(of queue: QueueRecord, in topology: Topology) {
        let arguments = topology.effectiveArguments(of: queue)
        let policies = [topology.policy(.operator, of: queue), topology.policy(.user, of: queue)].compactMap { $0 }
        func limit(_ name: String) -> Limit? {
            guard case .int(let value)? = arguments[name] else { return nil }
            return Limit(Int(clamping: value), policy: policies.first { $0.definition[name] == .int(value) }?.name)
        }
        (maxLength, maxLengthBytes, messageTTL) = (limit("max-length"), limit("max-length-bytes"), limit("message-ttl"))
        if case .string(let overflow)? = arguments["overflow"] {
            refusesWhenFull = overflow.hasPrefix("reject-publish")
        }
        if case .string(let exchange)? = arguments["dead-letter-exchange"] {
            deadLetterExchange = exchange
            lacksDeadLetterExchange = topology.exchange(exchange, vhost: queue.vhost) == nil
        }
    }
}

extension NodeBroker {
    /// When this process last lost contact with a node, in seconds since 1970. Nil if its journal does not say.
    fileprivate func lastLoss(of node: NodeID) -> Int? {
        let loss = replication.shard.journal.records(after: 0).last { $0.event.lostNode == node }
        return loss.map { Int(commonMilliseconds(at: $0.at, WallClock()) / 1_000) }
    }
}
