package import Primitives
package import QuorumQueue

package struct BrowsedMessage: Equatable, Sendable {
    package var id: MessageID
    /// The stored message with its consumers' annotations; empty unless the scan collects bodies.
    package var envelope = Bytes()
    package var publishedAt: WallTime
    /// CRC32C of the message as it was stored, without annotations. Only release 0.5.0 expects it.
    package var checksum: UInt32
    package var deliveryRecord: DeliveryRecord
    package var due: WallTime?
    /// The milliseconds until `due` in the queue's time, which may differ from every node's clock; nil if it is due.
    package var delay: UInt64?
    package var consumer: ConsumerID?
    package var isReserved = false
    /// The position in the delivery order that the message has inherited from the job that it replaced, if any.
    package var place: MessageID?
    /// The queue in which the message first became a dead letter.
    package var origin: String?
    /// Why the message is parked in this queue, or else why it left `origin`.
    package var reason: String?
}

/// The dead letters that have the same origin and reason.
package struct OriginGroup: Hashable, Sendable {
    /// The origin queue's name, or empty. Stored as bytes, because `String` equates different Unicode normalizations.
    package var queue: Bytes
    package var reason: Bytes
}

package struct BrowsedPage: Equatable, Sendable {
    /// A page ends at this many bytes of messages or this many origins. The last message may exceed the size.
    private static let sizeLimit = 4 << 20
    private static let originLimit = 1_000

    package var messages: [BrowsedMessage] = []
    package var origins: [OriginGroup: Int] = [:]
    /// The answer to `ScanGoal.deliveryOrder`.
    package var order: [MessageID] = []
    /// The last ID that was examined, after which the next page begins; nil if no message is left up to `end`.
    package var next: MessageID?
    package var end = MessageID(rawValue: 0)
    package var scanned = 0
    /// The number of messages that are now in the selected state.
    package var total = 0
    /// Whether any message in the queue has inherited a replaced job's place in the delivery order.
    package var hasInheritedPlaces = false
    private var size = 0

    package func isFull(limit: Int) -> Bool {
        messages.count >= limit || size >= Self.sizeLimit || origins.count >= Self.originLimit
    }

    mutating func append(_ message: BrowsedMessage) {
        messages.append(message)
        size += message.envelope.count
    }

    /// Appends the following page, which must begin at `next`.
    package mutating func extend(by page: BrowsedPage) {
        for message in page.messages { append(message) }
        origins.merge(page.origins, uniquingKeysWith: &+)
        scanned &+= page.scanned
        next = page.next
        total = page.total
        if page.hasInheritedPlaces { hasInheritedPlaces = true }
    }
}

// The format in which a leader sends a page to another node. A later release may append fields to the page.
extension BrowsedPage {
    package func encoded() -> Bytes {
        var writer = ByteWriter()
        writeOptional(next?.rawValue, into: &writer)
        writer.writeVarint(end.rawValue)
        for number in [scanned, total, messages.count] { writer.writeVarint(UInt64(clamping: number)) }
        for message in messages { message.encode(into: &writer) }
        writer.writeVarint(UInt64(origins.count))
        for (group, count) in origins {
            writer.writeLengthPrefixed(group.queue)
            writer.writeLengthPrefixed(group.reason)
            writer.writeVarint(UInt64(clamping: count))
        }
        writer.writeVarint(UInt64(order.count))
        for id in order { writer.writeVarint(id.rawValue) }
        if hasInheritedPlaces {
            writer.write(1 as UInt8)
            for message in messages { writeOptional(message.place?.rawValue, into: &writer) }
        }
        return writer.take()
    }

    package init(decoding buffer: UnsafeRawBufferPointer) throws(DecodingFailure) {
        self.init()
        var reader = ByteReader(buffer)
        next = try reader.readOptional().map { MessageID(rawValue: $0) }
        end = MessageID(rawValue: try reader.readVarint())
        scanned = Int(clamping: try reader.readVarint())
        total = Int(clamping: try reader.readVarint())
        for _ in 0..<(try reader.readVarint()) { append(try BrowsedMessage(decoding: &reader)) }
        for _ in 0..<(try reader.readVarint()) {
            let group = OriginGroup(queue: try reader.readCopy(), reason: try reader.readCopy())
            origins[group] = Int(clamping: try reader.readVarint())
        }
        for _ in 0..<(try reader.readVarint()) { order.append(MessageID(rawValue: try reader.readVarint())) }
        hasInheritedPlaces = reader.isAtEnd ? false : try reader.read(UInt8.self) == 1
        for index in messages.indices where hasInheritedPlaces {
            messages[index].place = try reader.readOptional().map { MessageID(rawValue: $0) }
        }
    }
}

extension BrowsedMessage {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.writeVarint(id.rawValue)
        writer.writeLengthPrefixed(envelope)
        writer.writeVarint(publishedAt.milliseconds)
        writer.write(checksum)
        deliveryRecord.encode(into: &writer)
        writeOptional(due?.milliseconds, into: &writer)
        writeOptional(delay, into: &writer)
        let flags: UInt8 = (isReserved ? 1 : 0) | (consumer == nil ? 0 : 2)
        writer.write(flags)
        if let consumer { consumer.encode(into: &writer) }
        writer.writeLengthPrefixed(origin ?? "")
        writer.writeLengthPrefixed(reason ?? "")
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            id: MessageID(rawValue: try reader.readVarint()), envelope: try reader.readCopy(),
            publishedAt: WallTime(milliseconds: try reader.readVarint()), checksum: try reader.read(),
            deliveryRecord: try DeliveryRecord(decoding: &reader))
        due = try reader.readOptional().map { WallTime(milliseconds: $0) }
        delay = try reader.readOptional()
        let flags = try reader.read(UInt8.self)
        isReserved = flags & 1 != 0
        if flags & 2 != 0 { consumer = try ConsumerID(decoding: &reader) }
        let names = (origin: try reader.readString(), reason: try reader.readString())
        origin = names.origin.isEmpty ? nil : names.origin
        reason = names.reason.isEmpty ? nil : names.reason
    }
}

private func writeOptional(_ number: UInt64?, into writer: inout ByteWriter) {
    writer.writeVarint(number == nil ? 0 : 1)
    if let number { writer.writeVarint(number) }
}

extension ByteReader {
    fileprivate mutating func readOptional() throws(DecodingFailure) -> UInt64? {
        try readVarint() == 0 ? nil : try readVarint()
    }

    fileprivate mutating func readCopy() throws(DecodingFailure) -> Bytes {
        let limit = remaining
        return Bytes(copying: try readLengthPrefixed(limit: limit))
    }
}

extension [BrowsedMessage] {
    package func sortedByPlace() -> [BrowsedMessage] { sorted { $0.place ?? $0.id < $1.place ?? $1.id } }
}
