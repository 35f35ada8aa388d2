import Messages
package import Primitives
package import QuorumQueue
import Topology

// Publishing for a shovel or a federation link, whose target queues store each message once and in order.
extension Publisher {
    /// Begins a round. Each target queue learns of it with the round's first message for that queue.
    package func begin(_ round: LinkRound) throws(Refusal) {
        guard mode == .confirming, broker.node.topology.isEnabled(.links) else {
            throw .invalid("a link needs confirm mode, and a cluster whose nodes all support links")
        }
        linkRound = round
    }

    /// Marks the message whose properties `describe` has just taken as one of the round.
    package func mark(fingerprint: UInt64, mayRepeat: Bool) throws(Refusal) {
        guard let linkRound else { throw .invalid("a link must begin a round before it publishes") }
        publish.options.setLink(linkRound.link, fingerprint: fingerprint, mayRepeat: mayRepeat)
    }

    /// Has the link's next message stored as if it had been published with this exchange and routing key.
    package func setOrigin(exchange: Bytes, key: Bytes) throws(Refusal) {
        // Consumers may rely on topic permissions for what a routing key says about the publisher.
        guard connection.principal.hasTag("impersonator", broker.node.topology) else {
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

    /// Has the target queues forget the round's fingerprints, and calls `done` when they have committed that.
    package func forgetRound(_ done: @escaping () -> Void) {
        guard !channel.sessions.values.sorted(by: { $0.id < $1.id }).filter({ $0.forgetRound() }).isEmpty else {
            return channel.adapter?.fail(.unavailable("the link's target queue was deleted, or lost its session")) ?? ()
        }
        channel.whenCommitted(done)
    }
}
