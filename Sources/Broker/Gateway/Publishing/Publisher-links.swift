import Messages
package import Primitives
import QuorumQueue
import Topology

// Publishing for a shovel or a federation link, whose target queues store each message once and in order.
extension Publisher {
    /// Begins a round. Each target queue learns of it with the round's first message for that queue.
    package func begin(_ round: LinkRound) throws(Refusal) {
        guard mode == .confirming, gateway.node.topology.isEnabled(.links) else {
            throw .invalid("a link needs confirm mode, and a cluster whose nodes all support links")
        }
        linkRound = round
    }

    /// Marks the message that was just passed to `describe` as part of the current round.
    package func mark(fingerprint: UInt64, mayRepeat: Bool) throws(Refusal) {
        guard let linkRound else { throw .invalid("a link must begin a round before it publishes") }
        // A link of version 0.2.0 may send hashes of content, which two different messages can share. The queue
        // neither matches nor remembers the fingerprint 0.
        let isIdentified = !linkRound.matchesContent
        publish.options.setLink(
            linkRound.link, fingerprint: isIdentified ? fingerprint : 0, mayRepeat: mayRepeat && isIdentified)
    }

    /// Stores the link's next message as if it had been published with this exchange and routing key.
    package func setOrigin(exchange: Bytes, key: Bytes) throws(Refusal) {
        // Consumers may rely on topic permissions for what a routing key says about the publisher.
        guard connection.principal.hasTag("impersonator", gateway.node.topology) else {
            throw .invalid("only a user with the tag impersonator may keep a message's exchange and routing key")
        }
        linkOrigin = (exchange, key)
    }

    /// Applies `setOrigin` to the present message, once it is routed.
    func restoreOrigin() {
        guard let (exchange, key) = linkOrigin.take() else { return }
        let properties = head.withParts { _, _, properties in Bytes(copying: properties) }
        exchange.withUnsafeBytes { exchange in key.withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) } }
        properties.withUnsafeBytes { head.finish(properties: $0) }
    }
}
