package import MQTT
package import Primitives

/// The start of every payload between a gateway and a store's leader.
///
/// A gateway *attaches* to a leader with a new epoch. Within an epoch, each side numbers its frames from 1. A gap in
/// the numbers ends the epoch, and so does a lost peer link or a change of leader.
package struct MQTTStoreFrameHeader: Hashable, Sendable {
    package var gateway: MQTTStoreBatch.Sender
    package var epoch: UInt64
    package var number: UInt64

    package init(_ gateway: MQTTStoreBatch.Sender, epoch: UInt64, number: UInt64) {
        self.gateway = gateway
        self.epoch = epoch
        self.number = number
    }

    package func encode(into writer: inout ByteWriter) {
        writer.put(gateway.gateway)
        writer.put(gateway.incarnation.rawValue)
        writer.put(epoch)
        writer.put(number)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        gateway = MQTTStoreBatch.Sender(try reader.gateway(), Incarnation(try reader.number()))
        (epoch, number) = (try reader.number(), try reader.number())
    }
}

package enum MQTTStoreRequest: Hashable, Sendable {
    /// The first request of an epoch. The gateway sends no other before `MQTTStoreEvent.attached`.
    case attach(answeredThrough: UInt64, filterVersion: UInt64)
    case commands(firstSequence: UInt64, answeredThrough: UInt64, Bytes)
    /// A linearizable read, which also reflects the commands that precede it.
    case query(id: UInt64, MQTTStoreQuery)
    /// A node with a replica of the store has a disk alarm. Only a gateway of the leader's own node sends this.
    case diskAlarm

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .attach(let answeredThrough, let filterVersion):
            writer.write(UInt8(1))
            writer.put(answeredThrough)
            writer.put(filterVersion)
        case .commands(let firstSequence, let answeredThrough, let commands):
            writer.write(UInt8(2))
            writer.put(firstSequence)
            writer.put(answeredThrough)
            writer.put(commands)
        case .query(let id, let query):
            writer.write(UInt8(3))
            writer.put(id)
            query.encode(into: &writer)
        case .diskAlarm: writer.write(UInt8(4))
        }
    }

    package init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .attach(answeredThrough: try reader.number(), filterVersion: try reader.number())
        case 2:
            self = .commands(
                firstSequence: try reader.number(), answeredThrough: try reader.number(),
                try reader.readSlice(of: source))
        case 3: self = .query(id: try reader.number(), try MQTTStoreQuery(decoding: &reader))
        case 4: self = .diskAlarm
        default: throw .invalid("MQTT store request")
        }
    }
}

/// A message of a session, on its way to the session's connection.
package struct MQTTStoreDelivery: Hashable, Sendable {
    package var connection: UInt64
    package var number: UInt64
    /// `item.message` is the position of the message among the `MQTTStoreEvent.message` events of the same frame.
    package private(set) var item: QueuedMessage
    /// Whether an earlier connection may have sent the message.
    package var isDuplicate: Bool
    /// How long the message has been stored, in milliseconds.
    package var age: UInt64

    package init(
        to connection: UInt64, number: UInt64, _ item: QueuedMessage, position: Int, isDuplicate: Bool, age: UInt64
    ) {
        self.connection = connection
        self.number = number
        self.item = item
        self.item.message = UInt64(position)
        self.isDuplicate = isDuplicate
        self.age = age
        self.item.isReplay = false
    }
}

package enum MQTTStoreEvent: Hashable, Sendable {
    /// The epoch has ended. It is sent in a frame with the number 0.
    case detached(leader: NodeID?)
    /// Ends the answer to an attachment. The gateway's connections that are not listed have lost their sessions.
    case attached(lastStamp: UInt64, connections: [UInt64])
    /// The `filter` events up to the next `filtersAreCurrent` replace all earlier ones.
    case filtersAreReplaced
    case filter(Bytes, Interest)
    case filtersAreCurrent(version: UInt64)
    /// The subscriptions of a session that a connection has resumed. It precedes the outcome.
    case resumed(connection: UInt64, [MQTTSubscription])
    /// The outcome of a command. All earlier commands without an outcome are `done`.
    case outcome(sequence: UInt64, MQTTStoreOutcome)
    case closed(connection: UInt64, CloseReason)
    /// A message for one or more of the deliveries that follow in this frame.
    case message(MQTTMessage)
    case delivery(MQTTStoreDelivery)
    /// A connection has been sent all of its deliveries up to this number.
    case progress(connection: UInt64, number: UInt64)
    case answer(id: UInt64, MQTTStoreAnswer)
    /// A large message that the gateway keeps until `forget` or the end of the epoch, so that all of its sessions share
    /// one copy. This and the next two are sent only by stores of version 2.
    case keep(id: UInt64, MQTTMessage)
    /// Like `message`, but refers to a message that the gateway has cached because of `keep`.
    case kept(id: UInt64)
    case forget(id: UInt64)

    package func encode(into writer: inout ByteWriter) {
        func begin(_ tag: UInt8, _ number: some BinaryInteger) {
            writer.write(tag)
            writer.put(number)
        }
        switch self {
        case .detached(let leader):
            writer.write(UInt8(1))
            writer.put(optional: leader.map { UInt32($0.rawValue) })
        case .attached(let lastStamp, let connections):
            begin(2, lastStamp)
            writer.put(connections) { $0.put($1) }
        case .filtersAreReplaced: writer.write(UInt8(3))
        case .filter(let filter, let interest):
            begin(4, interest.rawValue)
            writer.put(filter)
        case .filtersAreCurrent(let version): begin(5, version)
        case .resumed(let connection, let subscriptions):
            begin(6, connection)
            writer.put(subscriptions)
        case .outcome(let sequence, let outcome):
            begin(7, sequence)
            outcome.encode(into: &writer)
        case .closed(let connection, let reason):
            begin(8, connection)
            writer.write(reason.rawValue)
        case .message(let message):
            writer.write(UInt8(9))
            writer.put(message.bytes)
        case .delivery(let delivery):
            begin(10, delivery.connection)
            writer.put(delivery.number)
            delivery.item.encode(into: &writer)
            writer.put(delivery.isDuplicate)
            writer.put(delivery.age)
        case .progress(let connection, let number):
            begin(11, connection)
            writer.put(number)
        case .answer(let id, let answer):
            begin(12, id)
            answer.encode(into: &writer)
        case .keep(let id, let message):
            begin(13, id)
            writer.put(message.bytes)
        case .kept(let id): begin(14, id)
        case .forget(let id): begin(15, id)
        }
    }

    package init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .detached(leader: try reader.optionalNumber().map { NodeID(UInt16(truncatingIfNeeded: $0)) })
        case 2: self = .attached(lastStamp: try reader.number(), connections: try reader.numbers())
        case 3: self = .filtersAreReplaced
        case 4:
            let interest = Interest(rawValue: try reader.number())
            self = .filter(try reader.filter(), interest)
        case 5: self = .filtersAreCurrent(version: try reader.number())
        case 6: self = .resumed(connection: try reader.number(), try reader.subscriptions())
        case 7: self = .outcome(sequence: try reader.number(), try MQTTStoreOutcome(decoding: &reader))
        case 8:
            let connection: UInt64 = try reader.number()
            guard let reason = CloseReason(rawValue: try reader.read()) else { throw .invalid("close reason") }
            self = .closed(connection: connection, reason)
        case 9: self = .message(try reader.message(in: source))
        case 10:
            let connection: UInt64 = try reader.number()
            let number: UInt64 = try reader.number()
            let item = try QueuedMessage(decoding: &reader)
            self = .delivery(
                MQTTStoreDelivery(
                    to: connection, number: number, item, position: Int(item.message), isDuplicate: try reader.flag(),
                    age: try reader.number()))
        case 11: self = .progress(connection: try reader.number(), number: try reader.number())
        case 12: self = .answer(id: try reader.number(), try MQTTStoreAnswer(decoding: &reader, in: source))
        case 13: self = .keep(id: try reader.number(), try reader.message(in: source))
        case 14: self = .kept(id: try reader.number())
        case 15: self = .forget(id: try reader.number())
        default: throw .invalid("MQTT store event")
        }
    }
}
