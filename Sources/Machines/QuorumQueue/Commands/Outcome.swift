public import Primitives

/// The result of a session command, other than plain success. The session keeps it until the client confirms that it
/// has received it, so that a retransmitted command gets the same answer.
public enum Outcome: Hashable, Sendable {
    case rejected(RejectReason)
    /// The number of messages that were purged, or of dead letters that were purged or requeued.
    case purged(UInt64)
    case getEmpty
    /// A `basic.get` found a message, which follows with this delivery `number`. `remaining` messages are still ready.
    case got(number: UInt64, remaining: UInt64)
    case consumerRefused(ConsumerRefusal)
    /// The queue was closed for deletion while it had `ready` ready messages.
    case sealed(ready: UInt64)
    /// A peek sends `count` messages as deliveries that need no settlement. `remaining` ready messages follow them.
    case shown(count: UInt64, remaining: UInt64)
    /// A conditional delete failed. The counts are the ready messages, other messages and consumers that prevented it.
    case inUse(ready: UInt64, others: UInt64, consumers: UInt64)
    /// An AMQP 1.0 drain has ended the consumer's credit after delivery number `through`. `ready` messages remain.
    case drained(through: UInt64, ready: UInt64)
    /// An edit changed the messages whose bits are set; bit 0 is the first ID. `cancelJob` uses only bit 0.
    case edited(mask: UInt64)
    /// A message was reserved for a move with this number. If it is 0, the destination deduplicates by receipt.
    case moving(number: UInt64)
    case floor(DeadLetterFloor)
    /// The number that the next dead letter will get; 0 if the queue assigns none.
    case nextNumber(UInt64)
    /// A settlement named a delivery that the queue had reclaimed. The other deliveries were settled.
    case reclaimed
}

public enum RejectReason: UInt8, Hashable, Sendable {
    case full = 1
    /// The queue is at its length limit and dead-lettered the message. Publishing it again creates a duplicate.
    case deadLettered = 2
    /// The dead letter is a late copy from a forwarder that its source queue has replaced.
    case superseded = 3
}

public enum ConsumerRefusal: UInt8, Hashable, Sendable {
    /// Another consumer has exclusive use, or exclusive use was asked for while others are attached.
    case exclusive = 1
    case duplicate = 2
    case limit = 3
}

/// Why the queue refuses all commands of a client session. The client's node then closes the channel.
public enum SessionRefusal: UInt8, Hashable, Sendable {
    /// No such session: it was closed, or it expired.
    case unknown = 1
    /// The `open` command is outdated: its sender has already opened this session or one with a higher ID.
    case stale = 2
    case limit = 3
}

extension Outcome {
    /// Writes a tag (u8) and the fields, with reasons as u8 and numbers as varints: 1 rejected(reason), 2
    /// purged(count), 3 getEmpty, 4 got(number, remaining), 5 consumerRefused(reason), 6 sealed(ready), 7 inUse(ready,
    /// others, consumers), 8 shown(count, remaining), 9 drained(through, ready), 10 edited(mask),
    /// 11 moving(number), 12 floor(epoch, time, number), 20 nextNumber(number), 21 reclaimed.
    public func encode(into writer: inout ByteWriter) {
        switch self {
        case .rejected(let reason):
            writer.write(UInt8(1))
            writer.write(reason.rawValue)
        case .purged(let count):
            writer.write(UInt8(2))
            writer.writeVarint(count)
        case .getEmpty:
            writer.write(UInt8(3))
        case .got(let number, let remaining):
            writer.write(UInt8(4))
            writer.writeVarint(number)
            writer.writeVarint(remaining)
        case .consumerRefused(let reason):
            writer.write(UInt8(5))
            writer.write(reason.rawValue)
        case .sealed(let ready):
            writer.write(UInt8(6))
            writer.writeVarint(ready)
        case .shown(let count, let remaining):
            writer.write(UInt8(8))
            writer.writeVarint(count)
            writer.writeVarint(remaining)
        case .drained(let through, let ready):
            writer.write(UInt8(9))
            writer.writeVarint(through)
            writer.writeVarint(ready)
        case .edited(let mask):
            writer.write(UInt8(10))
            writer.writeVarint(mask)
        case .moving(let number):
            writer.write(UInt8(11))
            writer.writeVarint(number)
        case .floor(let floor):
            writer.write(UInt8(12))
            floor.encode(into: &writer)
        case .nextNumber(let number):
            writer.write(UInt8(20))
            writer.writeVarint(number)
        case .reclaimed:
            writer.write(UInt8(21))
        case .inUse(let ready, let others, let consumers):
            writer.write(UInt8(7))
            writer.writeVarint(ready)
            writer.writeVarint(others)
            writer.writeVarint(consumers)
        }
    }

    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1:
            guard let reason = RejectReason(rawValue: try reader.read()) else { throw .invalid("reject reason") }
            self = .rejected(reason)
        case 2: self = .purged(try reader.readVarint())
        case 3: self = .getEmpty
        case 4:
            let number = try reader.readVarint()
            self = .got(number: number, remaining: try reader.readVarint())
        case 5:
            guard let reason = ConsumerRefusal(rawValue: try reader.read()) else { throw .invalid("consumer refusal") }
            self = .consumerRefused(reason)
        case 6: self = .sealed(ready: try reader.readVarint())
        case 7:
            let ready = try reader.readVarint()
            let others = try reader.readVarint()
            self = .inUse(ready: ready, others: others, consumers: try reader.readVarint())
        case 8:
            let count = try reader.readVarint()
            self = .shown(count: count, remaining: try reader.readVarint())
        case 9: self = .drained(through: try reader.readVarint(), ready: try reader.readVarint())
        case 10: self = .edited(mask: try reader.readVarint())
        case 11: self = .moving(number: try reader.readVarint())
        case 12: self = .floor(try DeadLetterFloor(decoding: &reader))
        case 20: self = .nextNumber(try reader.readVarint())
        case 21: self = .reclaimed
        default: throw .invalid("outcome")
        }
    }
}
