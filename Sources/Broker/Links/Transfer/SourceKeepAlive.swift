import AMQP
import AMQP10
import Gateway
import Primitives

/// Keeps an AMQP 0-9-1 source queue from expiring while its link cannot take messages.
///
/// A passive declaration counts as a use of a queue, except for RabbitMQ's quorum queues. On RabbitMQ this type
/// therefore also adds a consumer without credit, as long as the queue has no other. That consumer gets no message, so
/// neither the consumer timeout nor the delivery limit applies.
///
/// A declaration does not count the consumers that wait behind a single active one. The added consumer therefore has
/// the lowest priority on RabbitMQ 4. Version 3 ignores that, so there it is replaced regularly so that other consumers
/// can become active.
final class SourceKeepAlive {
    private static let interval = Interval.milliseconds(500)
    /// The delay before the first probe, because most waits are short.
    private static let delay = Interval.milliseconds(200)
    private static let retryDelay = Interval.seconds(2)
    private static let replacementInterval = Interval.seconds(2)

    private let name: String
    private let context: LinkContext
    /// The link's connection and its queue; nil while there is nothing to keep.
    private var keptSource: (source: LinkConnection, queue: String)?
    private var nextProbe = Instant.zero
    private var awaitedConnection: LinkConnection?
    /// A second connection for the probes, while the source connection is not being read.
    private var probeConnection: (connection: LinkConnection, isOpen: Bool)?
    /// The connection of the consumer without credit.
    private var idleConsumer: (connection: any EndConnection, isConsuming: Bool)?
    private var nextAttempt = Instant.zero
    private var nextReplacement = Instant.zero
    /// Whether the queue may get the consumer without credit; nil until the broker has been asked.
    private var mayAddIdleConsumer: Bool?

    /// Why the queue is not protected.
    private(set) var problem: String?

    init(name: String, _ context: LinkContext) {
        self.name = "\(name) (waiting)"
        self.context = context
    }

    /// Called several times a second while the link waits.
    func keep(_ queue: String, at source: LinkConnection, isReading: Bool) {
        if keptSource?.source !== source {
            stop()
            keptSource = (source, queue)
            nextProbe = context.now + SourceKeepAlive.delay
        }
        probeConnection?.connection.tick()
        idleConsumer?.connection.tick()
        if !isReading && awaitedConnection === source { awaitedConnection = nil }
        guard awaitedConnection == nil, context.now >= nextProbe else { return }
        if !isReading && probeConnection == nil && context.now >= nextAttempt {
            probeConnection = (LinkConnection(to: source.uri, name: name, context, owner: self), false)
        }
        guard let connection = isReading ? source : probeConnection.flatMap({ $0.isOpen ? $0.connection : nil }) else {
            return
        }
        awaitedConnection = connection
        nextProbe = context.now + SourceKeepAlive.interval
        connection.ask(.queueDeclare(QueueDeclare(queue: queue, passive: true))) { [self] in
            guard awaitedConnection === connection else { return }
            awaitedConnection = nil
            handle($0, from: connection)
        }
    }

    func stop() {
        guard keptSource != nil else { return }
        probeConnection.take()?.connection.closeWithTimeout(context)
        idleConsumer.take()?.connection.closeWithTimeout(context)
        keptSource = nil
        awaitedConnection = nil
        problem = nil
        nextAttempt = .zero
        mayAddIdleConsumer = nil
    }

    private func handle(_ answer: Result<Method, LinkConnection.Refused>, from connection: LinkConnection) {
        guard let (source, queue) = keptSource else { return }
        switch answer {
        case .failure(let channelError) where channelError.code == ReplyCode.notFound.rawValue:
            source.fail(channelError.text)
        // An exclusive queue refuses the second connection, but has no consumer timeout that could go unnoticed.
        case .failure(let channelError) where channelError.code == ReplyCode.resourceLocked.rawValue: break
        case .failure(let channelError): reportProblem(channelError.text)
        case .success(let reply):
            // Only a classic queue can have a generated name.
            guard case .queueDeclareOk(let declareOk) = reply, let version = source.serverProperties.rabbitMQVersion,
                !queue.hasPrefix("amq.gen-"), mayAddIdleConsumer != false,
                declareOk.consumerCount <= (idleConsumer?.isConsuming == true ? 1 : 0)
            else {
                if idleConsumer?.isConsuming == true { idleConsumer.take()?.connection.closeWithTimeout(context) }
                problem = nil
                return
            }
            guard mayAddIdleConsumer != nil else { return probe(queue, on: connection) }
            if idleConsumer == nil && context.now >= nextAttempt {
                openIdleConsumer(queue, at: source.uri, version: version)
            }
            let ignoresPriority = version < 4
            if ignoresPriority, let idleConsumer, idleConsumer.isConsuming, context.now >= nextReplacement {
                consume(queue, on: idleConsumer.connection)
            }
        }
    }

    /// Finds out whether the queue is auto-delete, in which case the end of the consumer would delete its messages.
    ///
    /// An auto-delete quorum queue cannot exist, so declaring one changes nothing. The refusal names the first
    /// difference, in the order `durable`, `auto_delete`, arguments. Any difference other than `auto_delete` indicates
    /// a classic queue.
    private func probe(_ queue: String, on connection: LinkConnection) {
        awaitedConnection = connection
        let invalidRequest = QueueDeclare(
            queue: queue, durable: true, autoDelete: true, arguments: ["x-queue-type": "quorum"])
        connection.ask(.queueDeclare(invalidRequest)) { [self] answer in
            guard awaitedConnection === connection else { return }
            guard case .failure(let channelError) = answer else { return finishProbe(mayAddIdleConsumer: false) }
            let words = channelError.text.split(separator: " ")
            guard words.contains("inequivalent") else { return probeByConsuming(queue, on: connection) }
            finishProbe(mayAddIdleConsumer: words.contains("'auto_delete'"))
        }
    }

    /// Finds out the queue's type without the configure permission. Every type refuses this consumer, and a quorum
    /// queue names its type at the end of the error, unless long names have cut that off.
    private func probeByConsuming(_ queue: String, on connection: LinkConnection) {
        // A version without streams would accept the consumer.
        guard connection.serverProperties.isRabbitMQ(atLeast: [3, 9]) else { return reportUnknownType() }
        let invalidRequest = BasicConsume(queue: queue, consumerTag: "", arguments: [StreamSource.offsetKey: true])
        connection.ask(.basicConsume(invalidRequest)) { [self] answer in
            guard case .failure(let channelError) = answer else {
                return connection.fail("the broker accepts any offset")
            }
            guard awaitedConnection === connection else { return }
            guard channelError.text.hasSuffix("...") else {
                return finishProbe(mayAddIdleConsumer: channelError.text.hasSuffix("quorum_queue"))
            }
            reportUnknownType()
        }
    }

    private func reportUnknownType() {
        reportProblem("the user needs the configure permission to find out its type")
        awaitedConnection = nil
        nextProbe = nextAttempt
    }

    private func finishProbe(mayAddIdleConsumer: Bool) {
        self.mayAddIdleConsumer = mayAddIdleConsumer
        awaitedConnection = nil
        nextProbe = context.now
    }

    /// RabbitMQ 4 gives credit only to AMQP 1.0 clients, which it always accepts.
    private func openIdleConsumer(_ queue: String, at uri: LinkURI, version: Int) {
        let needsAMQP10 = version >= 4
        guard needsAMQP10 else {
            idleConsumer = (LinkConnection(to: uri, name: name, context, owner: self), false)
            return
        }
        var uri = uri
        uri.amqp10 = LinkURI.AMQP10Settings(idleTimeout: 1_000 * UInt32(uri.heartbeat))
        uri.user = uri.user ?? "guest"
        uri.vhost = uri.vhost ?? "/"
        let address = AMQP10Address.text(ofQueue: queue)
        idleConsumer = (AMQP10EndConnection(to: uri, address: address, name: name, context, owner: self), false)
    }

    private func consume(_ queue: String, on connection: any EndConnection) {
        // Version 3 takes the credit of an AMQP 0-9-1 consumer from `x-credit`.
        let arguments: FieldTable =
            connection is LinkConnection
            ? ["x-credit": .table(["credit": .int64(0), "drain": false])] : ["x-priority": .int64(Int64(Int32.min))]
        idleConsumer?.isConsuming = false
        connection.consume(from: SourceQueue(queue, consumerArguments: arguments)) { [self] in
            idleConsumer?.isConsuming = true
            problem = nil
            nextReplacement = context.now + SourceKeepAlive.replacementInterval
        }
    }

    private func reportProblem(_ reason: String) {
        problem = "the source queue may expire while the link waits: \(reason)"
        nextAttempt = context.now + SourceKeepAlive.retryDelay
    }
}

extension SourceKeepAlive: LinkConnectionOwner {
    func opened(_ connection: any EndConnection) {
        guard connection === idleConsumer?.connection, let queue = keptSource?.queue else {
            probeConnection?.isOpen = true
            return
        }
        connection.setPrefetch(0)
        consume(queue, on: connection)
    }

    func failed(_ connection: any EndConnection, _ reason: String) {
        if connection === idleConsumer?.connection { idleConsumer = nil } else { probeConnection = nil }
        if connection === awaitedConnection { awaitedConnection = nil }
        reportProblem(reason)
    }

    func received(from connection: any EndConnection) {
        guard let message = connection.deliveries.first else { return }
        connection.fail("the broker delivers to a consumer without credit")
        // A RabbitMQ 3 stream delivers without credit, but it never expires and needs no protection.
        let properties = try? message.properties.withUnsafeBytes { try BasicProperties(decoding: $0) }
        if properties?.headers?["x-stream-offset"] != nil { problem = nil }
        // Do not retry, because each further attempt would count as a failed delivery.
        nextAttempt = Instant(nanoseconds: .max)
    }
}

extension FieldTable {
    /// The major version in the server properties of a RabbitMQ broker; nil for other brokers.
    var rabbitMQVersion: Int? {
        guard self["product"] == "RabbitMQ", case .string(let version)? = self["version"] else { return nil }
        return Int(version.prefix { $0 != "." })
    }

    fileprivate func isRabbitMQ(atLeast minimum: [Int]) -> Bool {
        guard rabbitMQVersion != nil, case .string(let version)? = self["version"] else { return false }
        return !version.split(separator: ".").map { Int($0) ?? 0 }.lexicographicallyPrecedes(minimum)
    }
}

extension EndConnection {
    /// Closes the connection gracefully, and gives up on a broker that does not answer.
    fileprivate func closeWithTimeout(_ context: LinkContext) {
        close {}
        context.gateway.node.schedule(after: .seconds(2)) { [weak self] in self?.abort() }
    }
}
