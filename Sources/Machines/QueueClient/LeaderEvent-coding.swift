import Primitives
import QuorumQueue

extension LeaderEvent {
    private enum Tag: UInt8 {
        case applied = 1
        case outcome = 2
        case refused = 3
        case outOfSequence = 4
        case sessionClosed = 5
        case deliver = 6
        case consumerGone = 7
        case held = 8
        case positions = 9
        case creditStatus = 10
        case recalled = 11
        case reclaimed = 12
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .applied(let session, let through):
            LeaderEvent.begin(.applied, session, into: &writer)
            writer.writeVarint(through)
        case .outcome(let session, let sequence, let outcome):
            LeaderEvent.begin(.outcome, session, into: &writer)
            writer.writeVarint(sequence)
            outcome.encode(into: &writer)
        case .refused(let session, let reason):
            LeaderEvent.begin(.refused, session, into: &writer)
            writer.write(reason.rawValue)
        case .outOfSequence(let session, let expected):
            LeaderEvent.begin(.outOfSequence, session, into: &writer)
            writer.writeVarint(expected)
        case .sessionClosed(let session):
            LeaderEvent.begin(.sessionClosed, session, into: &writer)
        case .deliver(let session, let consumer, let firstNumber, let deliveryRecord, let bodies):
            writer.reserve(64 + bodies.bytes.count + bodies.count * 5)
            LeaderEvent.begin(.deliver, session, into: &writer)
            writer.writeVarint(UInt64(consumer))
            writer.writeVarint(firstNumber)
            deliveryRecord.encode(into: &writer)
            writer.writeVarint(UInt64(bodies.count))
            for index in bodies.indices { writer.writeVarint(UInt64(bodies.length(of: index))) }
            writer.write(bodies.bytes)
        case .consumerGone(let session, let consumer):
            LeaderEvent.begin(.consumerGone, session, into: &writer)
            writer.writeVarint(UInt64(consumer))
        case .positions(let session, let consumer, let offset):
            LeaderEvent.begin(.positions, session, into: &writer)
            writer.writeVarint(UInt64(consumer))
            writer.write(offset)
        case .creditStatus(let session, let consumer, let skippedThrough, let isActive):
            LeaderEvent.begin(.creditStatus, session, into: &writer)
            writer.writeVarint(UInt64(consumer))
            writer.writeVarint(skippedThrough)
            writer.write(UInt8(isActive ? 1 : 0))
        case .recalled(let session, let numbers):
            LeaderEvent.begin(.recalled, session, into: &writer)
            writer.writeVarint(numbers.lowerBound)
            writer.writeVarint(numbers.upperBound)
        case .reclaimed(let session, let consumer, let through):
            LeaderEvent.begin(.reclaimed, session, into: &writer)
            writer.writeVarint(UInt64(consumer))
            writer.writeVarint(through)
        case .held(let session, let consumer, let through):
            LeaderEvent.begin(.held, session, into: &writer)
            writer.writeVarint(UInt64(consumer))
            writer.writeVarint(through)
        }
    }

    private static func begin(_ tag: Tag, _ session: UInt64, into writer: inout ByteWriter) {
        writer.write(tag.rawValue)
        writer.writeVarint(session)
    }

    init(decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        guard let tag = Tag(rawValue: try reader.read()) else { throw .invalid("leader event") }
        let session = try reader.readVarint()
        switch tag {
        case .applied: self = .applied(session: session, through: try reader.readVarint())
        case .outcome:
            let sequence = try reader.readVarint()
            self = .outcome(session: session, sequence: sequence, try Outcome(decoding: &reader))
        case .refused:
            guard let reason = SessionRefusal(rawValue: try reader.read()) else { throw .invalid("refusal") }
            self = .refused(session: session, reason)
        case .outOfSequence: self = .outOfSequence(session: session, expected: try reader.readVarint())
        case .sessionClosed: self = .sessionClosed(session: session)
        case .deliver: self = try LeaderEvent(session: session, decoding: &reader, of: bytes)
        case .consumerGone:
            guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
            self = .consumerGone(session: session, consumer: consumer)
        case .positions:
            guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
            self = .positions(session: session, consumer: consumer, offset: try reader.read())
        case .creditStatus:
            guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
            let through = try reader.readVarint()
            let flags = try reader.read(UInt8.self)
            guard through <= CommandLimits.number, flags < 2 else { throw .invalid("credit status") }
            self = .creditStatus(session: session, consumer: consumer, skippedThrough: through, isActive: flags == 1)
        case .recalled:
            let (first, last) = (try reader.readVarint(), try reader.readVarint())
            guard first <= last, last <= CommandLimits.number else { throw .invalid("delivery") }
            self = .recalled(session: session, first...last)
        case .held, .reclaimed:
            guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
            let through = try reader.readVarint()
            guard through <= CommandLimits.number else { throw .invalid("delivery") }
            self = (tag == .held ? LeaderEvent.held : LeaderEvent.reclaimed)(session, consumer, through)
        }
    }

    private init(session: UInt64, decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        guard let consumer = UInt32(exactly: try reader.readVarint()) else { throw .invalid("consumer number") }
        let first = try reader.readVarint()
        guard first >= 1, first <= CommandLimits.number else { throw .invalid("delivery") }
        self = .deliver(
            session: session, consumer: consumer, firstNumber: first, try DeliveryRecord(decoding: &reader),
            bodies: try MessageBodies(decoding: &reader, of: bytes))
    }
}

extension MessageBodies {
    fileprivate init(decoding reader: inout ByteReader, of bytes: Bytes) throws(DecodingFailure) {
        let count = try reader.readVarint()
        guard count >= 1, count <= UInt64(EntryHeader.commandLimit) else { throw .invalid("number of bodies") }
        if count == 1 {
            self.init(try reader.readSlice(of: bytes))
            return
        }
        var lengths: [Int] = []
        lengths.reserveCapacity(Int(count))
        var total = 0
        for _ in 0..<count {
            let length = try reader.readVarint()
            guard length <= UInt64(reader.remaining) else { throw .truncated }
            lengths.append(Int(length))
            total += Int(length)
        }
        guard total <= Int(UInt32.max) else { throw .invalid("length of bodies") }
        _ = try reader.readBytes(total)
        self.init(bytes[reader.offset - total..<reader.offset], lengths: lengths)
    }
}
