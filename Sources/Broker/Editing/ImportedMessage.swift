import AMQP
package import Gateway
import Messages
package import Primitives
package import QuorumQueue
package import Topology

/// The publisher details in an imported message. Consumers may trust them, so the importer needs permission for them.
package enum MessageClaim: Hashable, Sendable {
    case address(exchange: Bytes, routingKey: Bytes)
    case user(Bytes)
}

/// A message that a user supplies as a whole envelope.
package struct ImportedMessage: Sendable {
    /// Properties are decoded on the gateway's event loop, and no frame size limits them here.
    private static let propertiesLimit = 4 << 20

    package private(set) var content: RestoredMessage
    package let claims: [MessageClaim]

    /// - Parameter isTrusted: see ``Gateway/Access/mayImpersonate``.
    /// - Throws: if no publisher could have sent the message.
    package init(
        _ envelope: Bytes, due: WallTime, now: WallTime, id: PublishingID, into queue: QueueRecord, isTrusted: Bool
    ) throws {
        var (storedEnvelope, claims) = (envelope, [MessageClaim]())
        do {
            try envelope.withUnsafeBytes { buffer in
                let view = try MessageView(buffer)
                let (exchange, key) = (Bytes(copying: view.exchange), Bytes(copying: view.routingKey))
                claims = try ImportedMessage.users(of: view)
                // A dead letter is routed by all of its keys.
                let ccKeys = try BasicProperties(checking: view.properties).headers?["CC"]?.keys ?? []
                for key in [key] + ccKeys + (view.extraRoutingKeys?.hidden ?? []) {
                    claims.append(.address(exchange: exchange, routingKey: key))
                }
                // Remove the `x-death` entries' trusted status: a redrive relies on it, and it could look like a cycle.
                guard view.deaths > 0, !isTrusted || view.death(in: queue.name, trustsHeaders: false) != nil else {
                    return
                }
                storedEnvelope = view.envelopeWithoutDeaths
            }
        } catch UnreadableMessage.unknownFormat(let format) where isTrusted {
            // A newer format is stored unchanged, as in a restore. Lower format numbers are stream records.
            guard queue.type != .stream, format > MessageFormat.amqp10.rawValue else {
                throw Refusal.invalid("'stored' has the format \(format), which cannot be imported into this queue")
            }
        }
        self.claims = claims
        content = try RestoredMessage(storedEnvelope, due: due, now: now, id: id)
        // After refusing one dead letter, a queue refuses the following ones. This keeps the imports in order.
        content.options.isDeadLetter = true
    }

    /// An AMQP 1.0 message names its user in the broker's properties and in its own sections.
    private static func users(of view: MessageView) throws -> [MessageClaim] {
        func user(in properties: UnsafeRawBufferPointer) throws -> [MessageClaim] {
            let scan = try PropertyScan(checking: properties)
            _ = try scan.checkedExpiration(in: properties)
            guard scan.flags.contains(.userID) else { return [] }
            return [.user(Bytes(copying: UnsafeRawBufferPointer(rebasing: properties[scan.userID])))]
        }
        guard view.properties.count <= propertiesLimit else {
            throw Refusal.invalid("the properties are larger than \(propertiesLimit) bytes")
        }
        guard view.format == .amqp10 else { return try user(in: view.properties) }
        var sectionProperties = ByteWriter()
        try InboundAMQP10Message(view.body, now: WallTime(milliseconds: .max)).appendBrokerProperties(
            to: &sectionProperties)
        return try user(in: view.properties) + sectionProperties.take().withUnsafeBytes { try user(in: $0) }
    }

    package var bodyLength: Int { content.bodyLength }
}

extension Access {
    /// Checks that the user could have published messages with these claims. Continues after a failed check, so that a
    /// login backend is asked about all of them together.
    package func check(_ claims: [MessageClaim]) throws(Refusal) {
        var firstRefusal: Refusal?
        for claim in claims {
            do { try check(claim) } catch { firstRefusal = firstRefusal ?? error }
        }
        if let firstRefusal { throw firstRefusal }
    }

    private func check(_ claim: MessageClaim) throws(Refusal) {
        switch claim {
        case .user(let name):
            guard name != Bytes(user) else { return }
            throw .invalid("user_id property set to '\(String(decoding: name))' but authenticated user was '\(user)'")
        case .address(let exchange, let key):
            let name = String(decoding: exchange)
            try check(.write, exchange: name)
            try check(.write, key: String(decoding: key), of: topology.exchange(name, vhost: vhost))
        }
    }
}
