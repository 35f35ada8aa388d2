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
    private var kept: (source: LinkConnection, queue: String)?
    private var nextProbe = Instant.zero
    /// The connection with an unanswered request.
    private var asked: LinkConnection?
    /// A second connection for the probes, while the source connection is not being read.
    private var prober: (connection: LinkConnection, isOpen: Bool)?
    /// The connection of the consumer without credit.
    private var holder: (connection: any EndConnection, isConsuming: Bool)?
    private var nextAttempt = Instant.zero
    private var nextReplacement = Instant.zero
    /// Whether the queue may get the consumer without credit; nil until the broker has been asked.
    private var mayHold: Bool?

    /// Why the queue is not protected.
    private(set) var problem: String?

    /// - Parameter name: the name of the link's connections.
    init(name: String, _ context: LinkContext) {
        self.name = "\(name) (waiting)"
        self.context = context
    }

    /// Called several times a second while the link waits.
    func keep(_ queue: String, at source: LinkConnection, isReading: Bool) {
        if kept?.source !== source {
            stop()
            kept = (source, queue)
            nextProbe = context.now + SourceKeepAlive.delay
        }
        prober?.connection.tick()
        holder?.connection.tick()
        if !isReading && asked === source { asked = nil }
        guard asked == nil, context.now >= nextProbe else { return }
        if !isReading && prober == nil && context.now >= nextAttempt {
            prober = (LinkConnection(to: source.uri, name: name, context, owner: self), false)
        }
        guard let connection = isReading ? source : prober.flatMap({ $0.isOpen ? $0.connection : nil }) else {
            return
        }
        asked = connection
        nextProbe = context.now + SourceKeepAlive.interval
        connection.ask(.queueDeclare(QueueDeclare(queue: queue, passive: true))) { [self] in
            guard asked === connection else { return }
            asked = nil
            handle($0, from: connection)
        }
    }

    func stop() {
        guard kept != nil else { return }
        prober.take()?.connection.leave(context)
        holder.take()?.connection.leave(context)
        kept = nil
        asked = nil
        problem = nil
        nextAttempt = .zero
        mayHold = nil
    }

    private func handle(_ answer: Result<Method, LinkConnection.Refused>, from connection: LinkConnection) {
        guard let (source, queue) = kept else { return }
        switch answer {
        case .failure(let refused) where refused.code == ReplyCode.notFound.rawValue: source.fail(refused.text)
        // An exclusive queue refuses the second connection, but has no consumer timeout that could go unnoticed.
        case .failure(let refused) where refused.code == ReplyCode.resourceLocked.rawValue: break
        case .failure(let refused): note(refused.text)
        case .success(let reply):
            // Only a classic queue can have a generated name.
            guard case .queueDeclareOk(let found) = reply, let version = source.serverProperties.rabbitMQVersion,
                !queue.hasPrefix("amq.gen-"), mayHold != false,
                found.consumerCount <= (holder?.isConsuming == true ? 1 : 0)
            else {
                if holder?.isConsuming == true { holder.take()?.connection.leave(context) }
                problem = nil
                return
            }
            guard mayHold != nil else { return probe(queue, on: connection) }
            if holder == nil && context.now >= nextAttempt { hold(queue, at: source.uri, version: version) }
            let ignoresPriority = version < 4
            if ignoresPriority, let holder, holder.isConsuming, context.now >= nextReplacement {
                consume(queue, on: holder.connection)
            }
        }
    }

    /// Finds out whether the queue is auto-delete, in which case the end of the consumer would delete its messages.
    ///
    /// An auto-delete quorum queue cannot exist, so declaring one changes nothing. The refusal names the first
    /// difference, in the order `durable`, `auto_delete`, arguments. Any difference other than `auto_delete` indicates
    /// a classic queue.
    private func probe(_ queue: String, on connection: LinkConnection) {
        asked = connection
        let impossible = QueueDeclare(
            queue: queue, durable: true, autoDelete: true, arguments: ["x-queue-type": "quorum"])
        connection.ask(.queueDeclare(impossible)) { [self] answer in
            guard asked === connection else { return }
            guard case .failure(let refused) = answer else { return decide(mayHold: false) }
            let words = refused.text.split(separator: " ")
            guard words.contains("inequivalent") else { return probeByConsuming(queue, on: connection) }
            decide(mayHold: words.contains("'auto_delete'"))
        }
    }

    /// Finds out the queue's type without the configure permission. Every type refuses this consumer, and a quorum
    /// queue names its type at the end of the error, unless long names have cut that off.
    private func probeByConsuming(_ queue: String, on connection: LinkConnection) {
        // A version without streams would accept the consumer.
        guard connection.serverProperties.isRabbitMQ(atLeast: [3, 9]) else { return reportUnknownType() }
        let impossible = BasicConsume(queue: queue, consumerTag: "", arguments: [StreamSource.offsetKey: true])
        connection.ask(.basicConsume(impossible)) { [self] answer in
            guard case .failure(let refused) = answer else { return connection.fail("the broker accepts any offset") }
            guard asked === connection else { return }
            guard refused.text.hasSuffix("...") else { return decide(mayHold: refused.text.hasSuffix("quorum_queue")) }
            reportUnknownType()
        }
    }

    private func reportUnknownType() {
        note("the user needs the configure permission to find out its type")
        asked = nil
        nextProbe = nextAttempt
    }

    private func decide(mayHold: Bool) {
        self.mayHold = mayHold
        asked = nil
        nextProbe = context.now
    }

    /// RabbitMQ 4 gives credit only to AMQP 1.0 clients, which it always accepts.
    private func hold(_ queue: String, at uri: LinkURI, version: Int) {
        let needsAMQP10 = version >= 4
        guard needsAMQP10 else {
            holder = (LinkConnection(to: uri, name: name, context, owner: self), false)
            return
        }
        var uri = uri
        uri.amqp10 = LinkURI.AMQP10Settings(idleTimeout: 1_000 * UInt32(uri.heartbeat))
        uri.user = uri.user ?? "guest"
        uri.vhost = uri.vhost ?? "/"
        let address = AMQP10Address.text(ofQueue: queue)
        holder = (AMQP10EndConnection(to: uri, address: address, name: name, context, owner: self), false)
    }

    private func consume(_ queue: String, on connection: any EndConnection) {
        // Version 3 takes the credit of an AMQP 0-9-1 consumer from `x-credit`.
        let arguments: FieldTable =
            connection is LinkConnection
            ? ["x-credit": .table(["credit": .int64(0), "drain": false])] : ["x-priority": .int64(Int64(Int32.min))]
        holder?.isConsuming = false
        connection.consume(from: SourceQueue(queue, consumerArguments: arguments)) { [self] in
            holder?.isConsuming = true
            problem = nil
            nextReplacement = context.now + SourceKeepAlive.replacementInterval
        }
    }

    private func note(_ reason: String) {
        problem = "the source queue may expire while the link waits: \(reason)"
        nextAttempt = context.now + SourceKeepAlive.retryDelay
    }
}

extension SourceKeepAlive: LinkConnectionOwner {
    func opened(_ connection: any EndConnection) {
        guard connection === holder?.connection, let queue = kept?.queue else {
            prober?.isOpen = true
            return
        }
        connection.setPrefetch(0)
        consume(queue, on: connection)
    }

    func failed(_ connection: any EndConnection, _ reason: String) {
        if connection === holder?.connection { holder = nil } else { prober = nil }
        if connection === asked { asked = nil }
        note(reason)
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
    fileprivate func leave(_ context: LinkContext) {
        close {}
        context.gateway.node.schedule(after: .seconds(2)) { [weak self] in self?.abort() }
    }
}
