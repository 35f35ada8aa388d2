package import Primitives

/// The result of a gateway's command. The store keeps every result other than `done` until the gateway has seen it.
package enum MQTTStoreOutcome: Hashable, Sendable {
    case done
    /// No session or shared subscription matched the message, or the session to discard does not exist.
    case notFound
    /// A limit is reached. Other sessions may have received a message that is refused in this way.
    case quotaExceeded
    /// An offer was refused now or, if it `isRepeat`, before. `isTaken` tells whether any recipient has the message.
    case offered(refusers: [UInt64], isTaken: Bool, isRepeat: Bool)
    /// The connection has lost its session, or the store no longer exists.
    case gone
    case connected(connection: UInt64, isPresent: Bool)
    /// The session has a later connection, which has this stamp.
    case superseded(stamp: UInt64)
    /// - Parameter retainedThrough: the delivery number of the last retained message for the subscriptions, or 0.
    case subscribed(filterVersion: UInt64, retainedThrough: UInt64)
    /// The session has recorded a QoS 2 message. A retransmission gets the same session and serial number.
    case recorded(session: UInt64, serial: UInt64)
    case removed(count: Int)
    /// The retained messages below the ID `rest` have not been examined yet.
    case removedPart(count: Int, rest: UInt64)

    func encode(into writer: inout ByteWriter) {
        let (tag, fields): (UInt8, [UInt64]) =
            switch self {
            case .done: (0, [])
            case .notFound: (1, [])
            case .quotaExceeded: (2, [])
            case .offered(let recipients, let isTaken, let isRepeat):
                (UInt8(isTaken ? 21 : 20) + (isRepeat ? 2 : 0), [UInt64(recipients.count)] + recipients)
            case .gone: (3, [])
            case .connected(let connection, let isPresent): (isPresent ? 5 : 4, [connection])
            case .superseded(let stamp): (6, [stamp])
            case .subscribed(let version, let through): (7, [version, through])
            case .recorded(let session, let serial): (8, [session, serial])
            case .removed(let count): (9, [UInt64(count)])
            case .removedPart(let count, let rest): (10, [UInt64(count), rest])
            }
        writer.write(tag)
        for field in fields { writer.put(field) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let tag = try reader.read(UInt8.self)
        switch tag {
        case 0: self = .done
        case 1: self = .notFound
        case 2: self = .quotaExceeded
        case 20...23: self = .offered(refusers: try reader.numbers(), isTaken: tag % 2 == 1, isRepeat: tag >= 22)
        case 3: self = .gone
        case 4, 5: self = .connected(connection: try reader.number(), isPresent: tag == 5)
        case 6: self = .superseded(stamp: try reader.number())
        case 7: self = .subscribed(filterVersion: try reader.number(), retainedThrough: try reader.number())
        case 8: self = .recorded(session: try reader.number(), serial: try reader.number())
        case 9: self = .removed(count: try reader.number())
        case 10: self = .removedPart(count: try reader.number(), rest: try reader.number())
        default: throw .invalid("MQTT store outcome")
        }
    }
}

package struct ConnectionID: Hashable, Sendable {
    package let gateway: GatewayID
    package let incarnation: Incarnation
    package let number: UInt64
}

/// Why the store has taken a session away from its connection.
package enum CloseReason: UInt8, Sendable {
    case takenOver = 1
    case deleted
    /// The cluster could not reach the connection's node for too long.
    case nodeLost
    /// An unacknowledged delivery has blocked all later ones for too long. The store's state is unchanged.
    case blocked
}

/// Why abandoned sessions have ended before their expiry.
package enum SpaceShortage: Hashable, Sendable {
    case sessionFull, storeFull, diskAlarm
}

package enum MQTTStoreEffect: Hashable, Sendable {
    /// Commands of the gateway have been applied.
    case applied(GatewayID)
    case opened(ConnectionID, session: UInt64)
    /// - Parameter reason: nil if the gateway itself has ended the connection.
    case closed(ConnectionID, session: UInt64, reason: CloseReason?)
    /// A connected session has new messages, or room for more deliveries.
    case ready(session: UInt64)
    case filterChanged(Bytes, Interest)
    /// There was no room to retain a will or a QoS 0 message, whose publisher cannot be told.
    case notRetained(topic: Bytes)
    /// - Parameter messages: the number of waiting messages that were dropped with the sessions.
    case endedAbandoned(clientIDs: [Bytes], messages: UInt64, SpaceShortage)
}
