import AMQP
import AMQP10
import Gateway
import Messages
import Primitives

/// A link on which the client publishes: to one address or, as the anonymous relay, to each message's `to` address.
final class PublishingLink: IncomingLink {
    var creditWindow = CreditWindow()
    /// Nil for the anonymous relay.
    private var route: (exchange: String, key: String?)?
    /// Whether the link's target was a replicated queue. A transaction must not move messages to it after its deletion.
    private(set) var hadReplicatedQueue = false
    /// Whether the link's own address is a JMS topic.
    private var isTopic = false
    private lazy var relay = RelayAddresses()

    override var window: Int {
        let isStalled =
            creditWindow.isCongested && unconfirmed > 0 && session.channel.publisher.congestion.hasStalledQueue
        return isStalled || session.connection.gatewayConnection.isPublishingSuspended ? 0 : creditWindow.size
    }

    override func start() throws(AMQP10Error) {
        guard case .node(var target)? = request.target else {
            throw AMQP10Error(.invalidField, "the link has no target")
        }
        isTopic = target.isTopic
        if target.isDynamic && target.capabilities.contains(Terminus.temporaryTopic) {
            // A topic is only a routing key, so there is nothing to create or to delete.
            target.address = AMQP10Address.text(key: session.gateway.uniqueName("temporary-topic."))
            route = try parse(target)?.route
            return accept(.node(target))
        }
        guard !target.isDynamic else {
            return declareTemporaryQueue { [self] name in
                route = ("", name)
                target.address = AMQP10Address.text(ofQueue: name)
                accept(.node(target))
            }
        }
        guard let address = try parse(target) else { return accept(.node(target)) }
        let check = { [self] in
            require({ $0.checkPublishing(to: address.route.exchange, key: address.route.key, $1) }) { [self] in
                route = address.route
                if let name = address.route.key, address.route.exchange.isEmpty {
                    hadReplicatedQueue = session.channel.access.hasReplicatedQueue(named: name)
                }
                accept(request.target)
            }
        }
        if case .declaredQueue(let name) = address { declareIfMissing(name, then: check) } else { check() }
    }

    /// Qpid JMS, and its port to .NET, name themselves in `open`.
    private var isJMSClient: Bool {
        guard case .string(let product)? = session.connection.gatewayConnection.clientProperties["product"] else {
            return false
        }
        return ["JMS", "NMS"].contains { product.firstRange(of: $0) != nil }
    }

    override func receive(message: UnsafeRawBufferPointer, _ delivery: IncomingDelivery, transaction: Bytes?) {
        do throws(AMQP10Error) {
            var arrived = try decoding { () throws(DecodingFailure) in
                try InboundAMQP10Message(message, now: session.gateway.node.clusterTime)
            }
            if arrived.ignoresDelay { session.connection.gatewayConnection.noteIgnoredDelay() }
            // Another client that forwards a JMS message leaves the annotation of its former destination in it.
            if arrived.jmsDestination != nil && arrived.routingKey != nil && !isJMSClient {
                arrived.jmsDestination = nil
            }
            let address = try address(of: arrived)
            // A reply to a departed requester must count as unroutable, or its transaction could never commit.
            if route == nil, arrived.jmsDestination != nil, !arrived.isForTemporaryJMSQueue,
                try relay.lacksQueue(in: session)
            {
                return awaitQueue(for: Bytes(copying: message), delivery, transaction: transaction)
            }
            if let transaction { try session.transactions.check(transaction) }
            do throws(Refusal) {
                try session.publishing.publish(
                    message, arrived, to: address, delivery, transaction: transaction, on: self)
            } catch {
                return refuse(delivery, error)
            }
            if let transaction { answer(delivery, .transactional(transaction: transaction, outcome: .accepted)) }
        } catch {
            reject(delivery, error)
        }
    }

    /// Rejects a message. If the refusal is about the link's own address, the link is detached too.
    func refuse(_ delivery: IncomingDelivery, _ refusal: Refusal) {
        reject(delivery, AMQP10Error(refusal))
        switch refusal {
        case .notFound where route != nil, .forbidden where route != nil: fail(AMQP10Error(refusal))
        default: updateCredit()
        }
    }

    /// Finds or declares the queue of a JMS message to the relay, as a link to that queue would have done when it was
    /// attached. The session's later frames wait, so that messages stay in order and precede their commit.
    private func awaitQueue(for message: Bytes, _ delivery: IncomingDelivery, transaction: Bytes?) {
        session.pause()
        relay.prepareQueue(in: session) { [self] result in
            session.unpause(after: {
                relay.prepareQueueResult = result
                message.withUnsafeBytes { receive(message: $0, delivery, transaction: transaction) }
                relay.prepareQueueResult = nil
            })
        }
    }

    @inline(__always)
    private func address(of message: InboundAMQP10Message) throws(AMQP10Error) -> PublishAddress {
        let (exchange, key) = if let route { route } else { try relay.route(of: message, in: session) }
        let isTopic = route == nil ? message.isForJMSTopic : isTopic
        if let key { return PublishAddress(exchange: exchange, key: key, isTopic: isTopic) }
        guard let subject = message.subject else {
            return PublishAddress(exchange: exchange, key: "", isTopic: isTopic)
        }
        guard subject.count <= 255, let key = String(validating: subject, as: UTF8.self) else {
            throw AMQP10Error(
                .invalidField, "a subject that serves as the routing key must be at most 255 bytes of UTF-8")
        }
        return PublishAddress(exchange: exchange, key: key, isTopic: isTopic)
    }
}
