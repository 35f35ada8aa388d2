package import Primitives

/// Consecutive commands of one sender. An entry's headers describe its batches, and its bodies hold their commands.
package struct MQTTStoreBatch: Hashable, Sendable {
    /// One incarnation of a gateway. It numbers its commands from 1.
    package struct Sender: Hashable, Sendable {
        package let gateway: GatewayID
        package let incarnation: Incarnation

        package init(_ gateway: GatewayID, _ incarnation: Incarnation) {
            self.gateway = gateway
            self.incarnation = incarnation
        }
    }

    /// Nil for commands of the leader, which have no numbers.
    package var sender: Sender?
    package var firstSequence: UInt64 = 0
    /// The sender has seen the outcomes of the commands up to this number.
    package var answeredThrough: UInt64 = 0
    package var commands: Bytes

    package init(from sender: Sender, firstSequence: UInt64, answeredThrough: UInt64, _ commands: Bytes) {
        self.sender = sender
        self.firstSequence = firstSequence
        self.answeredThrough = answeredThrough
        self.commands = commands
    }

    package init(_ commands: [MQTTStoreCommand]) {
        var writer = ByteWriter()
        for command in commands { command.encode(into: &writer) }
        self.commands = writer.take()
    }

    package var header: Bytes {
        var writer = ByteWriter(capacity: 48)
        writer.write(UInt8(sender == nil ? 2 : 1))
        if let sender {
            writer.put(sender.gateway)
            writer.put(sender.incarnation.rawValue)
            writer.put(firstSequence)
            writer.put(answeredThrough)
        }
        writer.put(commands.count)
        return writer.take()
    }

    /// Reads the next header of an entry, whose commands begin at `offset` in the entry's bodies.
    init(header reader: inout ByteReader, bodies: Bytes, at offset: Int) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1:
            sender = Sender(try reader.gateway(), Incarnation(try reader.number()))
            firstSequence = try reader.number()
            answeredThrough = try reader.number()
        case 2: break
        default: throw .invalid("MQTT store batch")
        }
        let length: Int = try reader.number()
        guard length <= bodies.count - offset else { throw .truncated }
        commands = bodies[offset..<offset + length]
    }
}
