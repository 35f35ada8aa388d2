import AMQP
import Gateway
import Messages
package import Primitives
package import QuorumQueue
package import Topology

/// A message that an operator moves to another queue, encoded for that queue.
///
/// Its `x-death` entries no longer count as written by the broker, so they do not trigger cycle detection.
package struct MovedMessage: Sendable {
    package let envelope: Bytes

    /// Nil if the message cannot be read, or has no valid `x-death` entry for the requested address.
    package init?(_ storedEnvelope: Bytes, to queue: String, _ address: MoveOrder.Address) {
        let moved = storedEnvelope.withUnsafeBytes { buffer -> Bytes? in
            guard let view = try? MessageView(buffer) else { return nil }
            switch address {
            case .destination: return view.envelope(exchange: Bytes(), routingKey: Bytes(queue))
            case .unchanged: return view.envelopeWithoutDeaths
            case .origin, .claimedOrigin:
                return MovedMessage.restoringOrigin(view, to: queue, trustsHeaders: address == .claimedOrigin)
            }
        }
        guard let moved else { return nil }
        envelope = moved
    }

    /// Restores the exchange, routing key and TTL that a dead letter had when `origin` first dead-lettered it. Returns
    /// nil if its `x-death` has no valid entry for that queue.
    ///
    /// - Parameter trustsHeaders: whether to accept entries that a publisher may have written.
    private static func restoringOrigin(_ view: MessageView, to origin: String, trustsHeaders: Bool) -> Bytes? {
        guard let death = view.death(in: origin, trustsHeaders: trustsHeaders),
            let exchange = death["exchange"]?.longString, let key = death["routing-keys"]?.keys.first,
            exchange.count <= 255, key.count <= 255
        else { return nil }
        var properties: BasicProperties?
        if let ttl = death["original-expiration"]?.text.flatMap({ UInt32($0) }) {
            properties = view.decodedProperties
            properties?.expiration = String(ttl)
        }
        let bccKeys = view.extraRoutingKeys?.hidden ?? []
        return view.envelope(
            exchange: exchange, routingKey: key,
            extraRoutingKeys: bccKeys.isEmpty ? nil : ExtraRoutingKeys(hidden: bccKeys),
            properties: properties?.encoded())
    }
}

extension MoveOrder.Address {
    /// The address for a plain move. It stays unchanged if either queue groups messages by routing key.
    package init(from source: QueueRecord, to destination: QueueRecord, in topology: Topology) {
        let keepsRoutingKey = [source, destination].contains { queue in
            guard case .string(let text)? = topology.effectiveArguments(of: queue)[WorkQueueKey.groupBy.rawValue] else {
                return false
            }
            return GroupKeySource(text) == GroupKeySource("routing-key")
        }
        self = keepsRoutingKey ? .unchanged : .destination
    }
}

extension MessageView {
    /// A copy with the same address, as if a publisher had sent it.
    var envelopeWithoutDeaths: Bytes {
        envelope(
            exchange: Bytes(copying: exchange), routingKey: Bytes(copying: routingKey),
            extraRoutingKeys: extraRoutingKeys)
    }

    /// The oldest entry of `x-death` for a queue.
    func death(in queue: String, trustsHeaders: Bool) -> FieldTable? {
        guard case .array(let entries)? = header("x-death")?.decoded else { return nil }
        return entries.prefix(trustsHeaders ? entries.count : deaths).last { $0.isDeath(in: queue) }?.table
    }

    /// A copy with another address, as if a publisher had sent it.
    func envelope(
        exchange: Bytes, routingKey: Bytes, extraRoutingKeys: ExtraRoutingKeys? = nil, properties: Bytes? = nil
    )
        -> Bytes
    {
        var head = EnvelopeHead()
        exchange.withUnsafeBytes { exchange in
            routingKey.withUnsafeBytes {
                head.begin(exchange: exchange, routingKey: $0, extraRoutingKeys: extraRoutingKeys, format: format)
            }
        }
        if let properties {
            properties.withUnsafeBytes { head.finish(properties: $0) }
        } else {
            head.finish(properties: self.properties)
        }
        return head.message(body: body)
    }
}

extension Bytes {
    /// The envelope of an AMQP 0-9-1 message. The exchange and the routing key must have at most 255 bytes each.
    package init(exchange: Bytes, routingKey: Bytes, properties: Bytes, body: Bytes) {
        var head = EnvelopeHead()
        exchange.withUnsafeBytes { exchange in
            routingKey.withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) }
        }
        properties.withUnsafeBytes { head.finish(properties: $0) }
        self = body.withUnsafeBytes { head.message(body: $0) }
    }
}
