package import MQTT
package import Primitives

package struct SessionRequest: Hashable, Sendable {
    package var clientID: Bytes
    package var user: Bytes
    /// A timestamp that orders the connections of one client identifier across the cluster. The highest wins.
    package var stamp: UInt64
    package var cleanStart: Bool
    /// The session expiry interval, in seconds.
    package var expiry: UInt32
    package var receiveMaximum: UInt16
    package var will: Will?

    package init(_ connect: Connect, user: String, stamp: UInt64) {
        clientID = Bytes(connect.clientID)
        self.user = Bytes(user)
        self.stamp = stamp
        cleanStart = connect.cleanStart
        expiry = connect.sessionExpiry
        receiveMaximum = connect.receiveMaximum
        will = connect.will
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        writer.put(clientID)
        writer.put(user)
        writer.put(stamp)
        writer.put(cleanStart)
        writer.put(expiry)
        writer.put(receiveMaximum)
        writer.put(optional: will?.delay)
        if let will { writer.put(will.message.bytes) }
    }

    fileprivate init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        clientID = try reader.name()
        user = try reader.name()
        stamp = try reader.number()
        cleanStart = try reader.flag()
        expiry = try reader.number()
        receiveMaximum = try reader.number()
        if let delay = try reader.optionalNumber() { will = Will(try reader.message(in: source), delay: delay) }
    }
}

/// A command to the MQTT store.
///
/// A `connection` is the number of a client's connection on the gateway that sends the command. The command has no
/// effect on a session once another connection has taken it over. A message is always the last field of a command, so
/// that the machine knows its position in the entry.
package enum MQTTStoreCommand: Hashable, Sendable {
    /// The `connection` of a publisher without a session, and of the gateway that forwards wills.
    package static let noConnection: UInt64 = 0

    case configure(MQTTStoreLimits)
    case connect(connection: UInt64, SessionRequest)
    /// - Parameter sentThrough: the highest delivery number that was written to the client.
    case disconnect(connection: UInt64, expiry: UInt32?, publishesWill: Bool, sentThrough: UInt64)
    case subscribe(connection: UInt64, [MQTTSubscription])
    case unsubscribe(connection: UInt64, [Bytes])
    /// - Parameters:
    ///   - packetID: not 0 if the session must remember the packet identifier of a QoS 2 message. The message is nil if
    ///     only the identifier has to be stored.
    ///   - checksum: distinguishes a retransmission from a new message with the same identifier.
    case publish(connection: UInt64, packetID: UInt16, checksum: UInt32 = 0, MQTTMessage?)
    /// Publishes a message, and names the recipients that have no room for it. Needs the feature `mqttOffers`.
    indirect case offer(MQTTOffer, MQTTMessage)
    /// The client has sent PUBREL.
    case release(connection: UInt64, packetID: UInt16)
    /// The client has sent PUBREC for a delivery.
    case received(connection: UInt64, number: UInt64)
    /// A delivery is complete.
    case acknowledge(connection: UInt64, number: UInt64)
    /// Ends a session, unless it has a connection with a higher stamp. The stamp is nil for an operator's request.
    case discard(clientID: Bytes, stamp: UInt64?)
    case clearRetained(filter: Bytes)
    /// One step of `clearRetained`. It is repeated while its outcome is `removedPart`.
    ///
    /// - Parameter below: nil at first, and then the `rest` of the previous outcome.
    case clearRetainedPart(filter: Bytes, below: UInt64?)
    case restore(RestoreCommand)
    /// From the leader: a node's clients count as disconnected.
    case nodeLost(NodeID)
    /// From the leader: the earlier processes of a node have ended.
    case nodeRestarted(NodeID, Incarnation)
    /// From the leader: a new copy of a message, so that the log entry with the old copy can be freed.
    case relocate(id: UInt64, MQTTMessage)
    /// From the leader: later commands follow these rules.
    case upgrade(MQTTStoreRules)
    /// From the leader, with the feature `mqttStore3`: a replica has a disk alarm, so abandoned sessions end.
    case diskAlarm
}

extension MQTTStoreCommand {
    package func encode(into writer: inout ByteWriter) {
        func begin(_ tag: UInt8, _ number: some BinaryInteger) {
            writer.write(tag)
            writer.put(number)
        }
        switch self {
        case .configure(let limits):
            writer.write(UInt8(1))
            limits.encode(into: &writer)
        case .connect(let connection, let request):
            begin(2, connection)
            request.encode(into: &writer)
        case .disconnect(let connection, let expiry, let publishesWill, let sentThrough):
            begin(3, connection)
            writer.put(optional: expiry)
            writer.put(publishesWill)
            writer.put(sentThrough)
        case .subscribe(let connection, let subscriptions):
            begin(4, connection)
            writer.put(subscriptions)
        case .unsubscribe(let connection, let filters):
            begin(5, connection)
            writer.put(filters) { $0.put($1) }
        case .publish(let connection, let packetID, let checksum, let message):
            begin(message == nil ? 7 : 6, connection)
            writer.put(packetID)
            writer.put(checksum)
            if let message { writer.put(message.bytes) }
        case .offer(let offer, let message):
            writer.write(UInt8(20))
            writer.write(offer.sender)
            writer.write(offer.number)
            writer.put(offer.recipient)
            writer.put(offer.lagging) { $0.put($1) }
            writer.put(message.bytes)
        case .release(let connection, let packetID):
            begin(8, connection)
            writer.put(packetID)
        case .received(let connection, let number):
            begin(9, connection)
            writer.put(number)
        case .acknowledge(let connection, let number):
            begin(10, connection)
            writer.put(number)
        case .discard(let clientID, let stamp):
            begin(11, stamp ?? 0)
            writer.put(clientID)
        case .clearRetained(let filter):
            writer.write(UInt8(12))
            writer.put(filter)
        case .restore(let command):
            writer.write(UInt8(13))
            command.encode(into: &writer)
        case .clearRetainedPart(let filter, let bound):
            begin(14, bound ?? 0)
            writer.put(filter)
        case .upgrade(let rules):
            writer.write(UInt8(35))
            rules.encode(into: &writer)
        case .diskAlarm: writer.write(UInt8(36))
        case .nodeLost(let node): begin(32, node.rawValue)
        case .nodeRestarted(let node, let incarnation):
            begin(33, node.rawValue)
            writer.put(incarnation.rawValue)
        case .relocate(let id, let message):
            begin(34, id)
            writer.put(message.bytes)
        }
    }

    /// - Parameter source: the bytes that `reader` reads.
    package init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .configure(try MQTTStoreLimits(decoding: &reader))
        case 2: self = .connect(connection: try reader.number(), try SessionRequest(decoding: &reader, in: source))
        case 3:
            self = .disconnect(
                connection: try reader.number(), expiry: try reader.optionalNumber(), publishesWill: try reader.flag(),
                sentThrough: try reader.number())
        case 4: self = .subscribe(connection: try reader.number(), try reader.subscriptions())
        case 5:
            self = .unsubscribe(
                connection: try reader.number(), try reader.list { reader throws(DecodingFailure) in try reader.name() }
            )
        case let tag where tag == 6 || tag == 7:
            self = .publish(
                connection: try reader.number(), packetID: try reader.number(), checksum: try reader.number(),
                tag == 6 ? try reader.message(in: source) : nil)
        case 20:
            let offer = MQTTOffer(
                from: try reader.read(), number: try reader.read(), to: try reader.number(),
                lagging: try reader.numbers())
            self = .offer(offer, try reader.message(in: source))
        case 8: self = .release(connection: try reader.number(), packetID: try reader.number())
        case 9: self = .received(connection: try reader.number(), number: try reader.number())
        case 10: self = .acknowledge(connection: try reader.number(), number: try reader.number())
        case 11:
            let stamp: UInt64 = try reader.number()
            self = .discard(clientID: try reader.name(), stamp: stamp == 0 ? nil : stamp)
        case 12: self = .clearRetained(filter: try reader.filter())
        case 13: self = .restore(try RestoreCommand(decoding: &reader, in: source))
        case 14:
            let bound: UInt64 = try reader.number()
            self = .clearRetainedPart(filter: try reader.filter(), below: bound == 0 ? nil : bound)
        case 32: self = .nodeLost(NodeID(try reader.number()))
        case 33: self = .nodeRestarted(NodeID(try reader.number()), Incarnation(try reader.number()))
        case 34: self = .relocate(id: try reader.number(), try reader.message(in: source))
        case 35: self = .upgrade(try MQTTStoreRules(decoding: &reader))
        case 36: self = .diskAlarm
        default: throw .invalid("MQTT store command")
        }
    }
}
