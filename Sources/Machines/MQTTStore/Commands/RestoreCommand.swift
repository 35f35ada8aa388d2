package import MQTT
package import Primitives

/// One record of a backup of an MQTT store. Applying the records in order restores the store's contents.
///
/// Nothing that the store already has is replaced, so an interrupted restore can be repeated from its beginning.
package enum RestoreCommand: Hashable, Sendable {
    /// A queued message. Later records refer to it by its key.
    case message(key: UInt64, storedAt: WallTime, MQTTMessage)
    case retained(storedAt: WallTime, MQTTMessage)
    case session(clientID: Bytes, user: Bytes, expiry: UInt32, [MQTTSubscription])
    /// Messages for a restored session or shared subscription. `position` counts those in earlier records.
    case deliveries(QueueOwner, position: Int, [QueuedMessage])
    /// Ends the restore, and drops the keys of the messages.
    case finish

    package enum QueueOwner: Hashable, Sendable {
        case session(clientID: Bytes)
        case sharedSubscription(filter: Bytes)

        func encode(into writer: inout ByteWriter) {
            switch self {
            case .session(let name), .sharedSubscription(let name):
                writer.put(self == .session(clientID: name))
                writer.put(name)
            }
        }

        init(decoding reader: inout ByteReader) throws(DecodingFailure) {
            self = try reader.flag() ? .session(clientID: reader.name()) : .sharedSubscription(filter: reader.name())
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .message(let key, let storedAt, let message):
            writer.write(UInt8(1))
            writer.put(key)
            writer.put(storedAt)
            writer.put(message.bytes)
        case .retained(let storedAt, let message):
            writer.write(UInt8(2))
            writer.put(storedAt)
            writer.put(message.bytes)
        case .session(let clientID, let user, let expiry, let subscriptions):
            writer.write(UInt8(3))
            writer.put(clientID)
            writer.put(user)
            writer.put(expiry)
            writer.put(subscriptions)
        case .deliveries(let owner, let position, let deliveries):
            writer.write(UInt8(4))
            owner.encode(into: &writer)
            writer.put(position)
            writer.put(deliveries) { $1.encode(into: &$0) }
        case .finish: writer.write(UInt8(5))
        }
    }

    package init(decoding reader: inout ByteReader, in source: Bytes) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .message(key: try reader.number(), storedAt: try reader.time(), try reader.message(in: source))
        case 2: self = .retained(storedAt: try reader.time(), try reader.message(in: source))
        case 3:
            self = .session(
                clientID: try reader.name(), user: try reader.name(), expiry: try reader.number(),
                try reader.subscriptions())
        case 4:
            self = .deliveries(
                try QueueOwner(decoding: &reader), position: try reader.number(),
                try reader.list(QueuedMessage.init(decoding:)))
        case 5: self = .finish
        default: throw .invalid("MQTT backup record")
        }
    }

    package var message: MQTTMessage? {
        switch self {
        case .message(_, _, let message), .retained(_, let message): message
        case .session, .deliveries, .finish: nil
        }
    }

    /// Reads a page of a backup, which comes from outside the cluster.
    package static func all(in page: Bytes) throws(DecodingFailure) -> [RestoreCommand] {
        try page.decode { reader throws(DecodingFailure) in
            var commands: [RestoreCommand] = []
            while !reader.isAtEnd {
                let command = try RestoreCommand(decoding: &reader, in: page)
                guard command.message?.isValid ?? true else { throw .invalid("MQTT message") }
                commands.append(command)
            }
            return commands
        }
    }
}
