import AMQP
import Gateway
import Primitives
import Topology

/// The link of a federated queue. It consumes from the upstream queue, at a lower priority than that queue's own
/// consumers, and only while the local queue is empty and has a consumer that waits.
///
/// The link polls the local queue's leader. It polls often while messages move, so that it takes little more than the
/// consumers need, and less often while nothing changes.
final class QueueFederationRole: LinkRole {
    private static let shortestInterval = Interval.milliseconds(5)
    private static let longestInterval = Interval.milliseconds(250)

    let options: LinkOptions
    private let id: LinkID
    private let definition: UpstreamDefinition
    private let context: LinkContext
    private weak var link: Link?
    /// The last answer of the local queue; nil if it gave none.
    private var localCounts: QueueCounts?
    private var interval = QueueFederationRole.shortestInterval
    /// When to ask next; nil while a request is unanswered.
    private var nextPoll: Instant? = .zero

    init(_ id: LinkID, _ definition: UpstreamDefinition, _ context: LinkContext) {
        self.id = id
        self.definition = definition
        self.context = context
        options = LinkOptions(id, definition)
    }

    var wantsMessages: Bool { localCounts.map { $0.ready == 0 && $0.consumers > 0 } ?? false }
    /// Only a link that wants messages keeps its source alive, so that mutually federated queues can expire.
    var needsSource: Bool { localCounts == nil || wantsMessages }

    private var queue: QueueRecord? { context.gateway.node.topology.queue(id.name, vhost: id.vhost) }

    // MARK: Declaring

    func prepareSource(_ source: LinkConnection, done: @escaping (SourceQueue) -> Void) {
        guard case .table(let capabilities)? = source.serverProperties["capabilities"],
            capabilities["consumer_priorities"] == true
        else { return source.fail("the upstream does not support consumer priorities") }
        let tag = definition.consumerTag ?? "federation-link-\(id.upstream)".clipped(toBytes: 255)
        let upstream = SourceQueue(id.source, consumerTag: tag, consumerArguments: ["x-priority": .int64(-1)])
        source.exists(.queueDeclare(QueueDeclare(queue: id.source, passive: true))) { [self] exists in
            guard !exists else { return done(upstream) }
            guard let queue else { return source.fail("the federated queue was deleted") }
            let declare = QueueDeclare(
                queue: id.source, durable: queue.durable, autoDelete: queue.autoDelete,
                arguments: FieldTable(queue.arguments))
            source.require(.queueDeclare(declare)) { _ in done(upstream) }
        }
    }

    func prepareTarget(_ target: LinkConnection, done: @escaping () -> Void) { done() }

    var needsCleanUp: Bool { false }

    func cleanUp(_ source: LinkConnection, _ reason: CleanUpReason, done: @escaping () -> Void) { done() }

    // MARK: Demand

    func update(_ link: Link, topologyChanged: Bool) {
        self.link = link
        poll()
    }

    private func poll() {
        guard let pollTime = nextPoll, pollTime <= context.now, link != nil, let queue else { return }
        nextPoll = nil
        context.gateway.queues.counts(of: queue, asDemand: true) { [weak self] in self?.handle($0.counts) }
    }

    private func handle(_ answer: QueueCounts?) {
        // Poll faster while the backlog shrinks, because the consumers will soon be waiting.
        let isDraining = (answer?.ready ?? 0) < (localCounts?.ready ?? 0)
        let didWantMessages = wantsMessages
        localCounts = answer
        interval = isDraining ? Self.shortestInterval : min(interval * 2, Self.longestInterval)
        schedulePoll()
        if wantsMessages != didWantMessages { link?.advance() }
    }

    /// The supervisor's tick calls `poll` often enough for the longest interval.
    private func schedulePoll() {
        nextPoll = context.now + interval
        guard interval < Self.longestInterval else { return }
        context.gateway.node.schedule(after: interval) { [weak self] in self?.poll() }
    }

    // MARK: Messages

    func rewrite(_ messages: inout [LinkMessage], from source: LinkURI, to target: LinkURI) {
        let hop: FieldTable = ["uri": .string(source.redacted), "queue": .string(id.name)]
        FederationHeaders.rewrite(&messages, trustsUserID: definition.trustsUserID) { message, headers in
            FederationHeaders.addQueueHop(hop, of: message, to: &headers)
            return true
        }
        let key = Bytes(id.name)
        for index in messages.indices { (messages[index].exchange, messages[index].routingKey) = (Bytes(), key) }
        // Poll again soon, because these messages may have satisfied the demand.
        interval = Self.shortestInterval
        if let pollTime = nextPoll, pollTime > context.now + interval { schedulePoll() }
    }
}
