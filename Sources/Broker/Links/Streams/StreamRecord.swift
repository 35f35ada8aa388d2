import AMQP
import AMQP10
import Messages
import Primitives

/// Identifies a record of a stream, so that a shovel can recognize it again.
struct StreamRecord: Equatable {
    var offset: Int64
    /// Covers the body, the message ID and the creation time, which a broker delivers the same way every time.
    var checksum: UInt32
}

extension StreamRecord {
    /// Nil for a message without an offset.
    init?(_ message: LinkMessage) {
        let record = message.format == .amqp091 ? Self.read(amqp091: message) : Self.read(amqp10: message.body)
        guard let record, (0..<Int64.max).contains(record.offset) else { return nil }
        self = record
    }

    private static func read(amqp091 message: LinkMessage) -> StreamRecord? {
        guard let properties = try? message.properties.withUnsafeBytes({ try BasicProperties(decoding: $0) }),
            let offset = properties.headers?[StreamSource.offsetKey]?.integer
        else { return nil }
        var seed = UInt32(truncatingIfNeeded: properties.timestamp ?? 0)
        if let id = properties.messageID { seed = CRC32C.checksum(Bytes(id), seed: seed) }
        return StreamRecord(offset: offset, checksum: CRC32C.checksum(message.body, seed: seed))
    }

    private static func read(amqp10 payload: Bytes) -> StreamRecord? {
        payload.withUnsafeBytes { bytes in
            guard let message = try? AMQP10Message(bytes) else { return nil }
            let offset: Int64
            switch message.annotations.last(where: { $0.key.text == StreamSource.offsetKey })?.value {
            case .long(let value)?: offset = value
            case .ulong(let value)?: offset = Int64(clamping: value)
            default: return nil
            }
            var seed: UInt32 = 0
            if case .timestamp(let time) = message[PropertyField.creationTime] {
                seed = UInt32(truncatingIfNeeded: time)
            }
            if let id = message[PropertyField.messageID].text { seed = CRC32C.checksum(Bytes(id), seed: seed) }
            let parts =
                switch message.body {
                case .data(let part), .encoded(let part): [part]
                case .joined(let parts): parts
                }
            return StreamRecord(offset: offset, checksum: parts.reduce(seed) { CRC32C.checksum($1, seed: $0) })
        }
    }
}
