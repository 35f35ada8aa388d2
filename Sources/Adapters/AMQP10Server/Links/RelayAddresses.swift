import AMQP10
import Gateway
import Messages
import Primitives

/// Resolves the property `to` of the messages on one link to the anonymous relay.
final class RelayAddresses {
    private struct ParsedAddress {
        let to: Bytes
        let isTopic: Bool
        let address: AMQP10Address
    }

    /// The address of the previous message, so that a run of messages is parsed once.
    private var lastAddress: ParsedAddress?
    /// The result of `prepareQueue`, while the message that waited for it is published.
    var prepareQueueResult: Result<Void, Refusal>?

    func route(of message: InboundAMQP10Message, in session: Session) throws(AMQP10Error) -> (
        exchange: String, key: String?
    ) {
        guard let to = message.to, !to.isEmpty else {
            throw AMQP10Error(.preconditionFailed, "the link has no address, so a message needs the property 'to'")
        }
        let isTopic = message.isForJMSTopic
        if let lastAddress, lastAddress.isTopic == isTopic, lastAddress.to.withUnsafeBytes({ $0.elementsEqual(to) }) {
            return lastAddress.address.route
        }
        do {
            let acceptsV1 = session.gateway.configuration.amqp10.acceptsV1Addresses
            let address = try AMQP10Address(String(decoding: to, as: UTF8.self), acceptsV1: acceptsV1, isTopic: isTopic)
            lastAddress = ParsedAddress(to: Bytes(copying: to), isTopic: isTopic, address: address)
            return address.route
        } catch {
            throw AMQP10Error(.preconditionFailed, error.description ?? error.condition)
        }
    }

    private var queue: String? {
        lastAddress.flatMap { $0.address.route.exchange.isEmpty ? $0.address.route.key : nil }
    }

    /// Whether the most recent address names a queue that this node does not know.
    ///
    /// - Throws: if `prepareQueue` has failed for the message.
    func lacksQueue(in session: Session) throws(AMQP10Error) -> Bool {
        if case .failure(let refusal)? = prepareQueueResult { throw AMQP10Error(refusal) }
        guard prepareQueueResult == nil, let queue else { return false }
        let access = session.channel.access
        return !access.hasQueue(named: access.normalizedName(queue: queue)) && ReplyAddress(name: queue) == nil
    }

    /// Declares the queue of the most recent address if it is a plain name, and checks that the queue exists.
    ///
    /// - Parameter done: not called if the session ends first.
    func prepareQueue(in session: Session, _ done: @escaping Operations.Answer<Void>) {
        let operations = Operations(on: session.channel, age: session.frameAge) { !session.hasEnded }
        let finish: Operations.Answer<Void> = { if !session.hasEnded { done($0) } }
        guard case .declaredQueue(let name)? = lastAddress?.address else {
            return operations.checkPublishing(to: "", key: queue, finish)
        }
        operations.declareIfMissing(queue: name, finish)
    }
}
