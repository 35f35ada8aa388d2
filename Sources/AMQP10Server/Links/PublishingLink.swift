import AMQP10
import Gateway
import Messages
import Primitives

/// A link on which the client publishes: to one address, or as the anonymous relay to each message's own.
final class PublishingLink: IncomingLink {
    /// Enough to keep a queue busy while earlier messages wait for the disks of its replicas.
    private static let creditWindow = 4_096

    /// Nil for the anonymous relay.
    private var route: (exchange: String, key: String?)?
    /// The address of the relay's previous message, so that a run of messages is parsed once.
    private var recent: (to: Bytes, route: (exchange: String, key: String?))?
    /// Whether the link was attached to a replicated queue. A transaction must not move messages to it once it is gone.
    private(set) var hadReplicatedQueue = false

    override var window: Int { session.connection.gateway.isPublishingSuspended ? 0 : PublishingLink.creditWindow }

    override func start() throws(AMQP10Error) {
        guard case .node(var target)? = request.target else {
            throw AMQP10Error(.invalidField, "the link has no target")
        }
        guard !target.isDynamic else {
            guard !target.capabilities.contains("temporary-topic") else {
                throw AMQP10Error(.notImplemented, "temporary topics are not supported")
            }
            return declareOwnQueue { [self] name in
                (route, target.address) = (("", name), Address.text(ofQueue: name))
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

    override func receive(message: UnsafeRawBufferPointer, _ delivery: IncomingDelivery, transaction: Bytes?) {
        do throws(AMQP10Error) {
            let arrived = try decoding { () throws(DecodingFailure) in
                try ArrivedMessage(message, now: session.broker.node.wallTime)
            }
            let address = try address(of: arrived)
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

    @inline(__always)
    private func address(of message: ArrivedMessage) throws(AMQP10Error) -> PublishAddress {
        let (exchange, key) = if let route { route } else { try relayRoute(to: message.to) }
        if let key { return PublishAddress(exchange: exchange, key: key) }
        guard let subject = message.subject else { return PublishAddress(exchange: exchange, key: "") }
        guard subject.count <= 255, let key = String(validating: subject, as: UTF8.self) else {
            throw AMQP10Error(
                .invalidField, "a subject that serves as the routing key must be at most 255 bytes of UTF-8")
        }
        return PublishAddress(exchange: exchange, key: key)
    }

    private func relayRoute(to: UnsafeRawBufferPointer?) throws(AMQP10Error) -> (exchange: String, key: String?) {
        guard let to, !to.isEmpty else {
            throw AMQP10Error(.preconditionFailed, "the link has no address, so a message needs the property 'to'")
        }
        if let recent, recent.to.withUnsafeBytes({ $0.elementsEqual(to) }) { return recent.route }
        do {
            let acceptsV1 = session.broker.configuration.amqp10.acceptsV1Addresses
            let route = try Address(String(decoding: to, as: UTF8.self), acceptsV1: acceptsV1).route
            recent = (Bytes(copying: to), route)
            return route
        } catch {
            throw AMQP10Error(.preconditionFailed, error.description ?? error.condition)
        }
    }
}
