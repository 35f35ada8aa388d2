import Messages
package import Primitives
import QuorumQueue
import Topology

// Publishing for a shovel or a federation link, whose target queues store each message once and in order.
extension Publisher {
    /// Begins a `LinkRound`. Each target queue is told of it with the round's first message for that queue.
    package func begin(_ round: LinkRound) throws(Refusal) {
        guard mode == .confirming else { throw .invalid("a link needs confirm mode") }
        // Different messages can have equal contents, and the queue would drop one of them.
        guard !round.matchesContent else { throw .invalid("upgrade the broker that runs this link to 0.5.0 or later") }
        linkRound = round
    }

    /// Marks the message that was just passed to `describe` as part of the current round.
    package func mark(fingerprint: UInt64, mayRepeat: Bool) throws(Refusal) {
        guard let linkRound else { throw .invalid("a link must begin a round before it publishes") }
        publish.options.setLink(linkRound.link, fingerprint: fingerprint, mayRepeat: mayRepeat)
    }

    /// Stores the link's next message as if it had been published with this exchange and routing key.
    package func setOrigin(exchange: Bytes, key: Bytes) throws(Refusal) {
        // Consumers may trust the routing key to identify the publisher, because topic permissions restrict it.
        guard connection.principal.hasTag("impersonator", gateway.node.topology) else {
            throw .invalid("only a user with the tag impersonator may keep a message's exchange and routing key")
        }
        linkOrigin = (exchange, key)
    }

    /// Applies `setOrigin` to the current message after it is routed.
    func restoreOrigin() {
        guard let (exchange, key) = linkOrigin.take() else { return }
        let properties = head.withParts { _, _, properties in Bytes(copying: properties) }
        exchange.withUnsafeBytes { exchange in key.withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) } }
        properties.withUnsafeBytes { head.finish(properties: $0) }
    }
}
