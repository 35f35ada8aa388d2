import Messages
import Primitives
import StreamLog
import StreamProtocol

/// One message of a stream or message history, in the form in which a queue stores it.
struct StreamRecord: Sendable {
    var offset: UInt64
    /// When the message was appended. For a queue's history, that is when it was acknowledged.
    var time: WallTime
    /// The encoded message; nil if it is in a sub-batch that cannot be unpacked.
    var envelope: Bytes?
    var isCompressed = false

    /// Returns at most `limit` records from the offset `start` on. `stream` is a stream protocol message's routing key.
    static func all(in chunk: StreamChunk, of stream: String, from start: UInt64, limit: Int) -> [StreamRecord] {
        var records: [StreamRecord] = []
        func add(_ offset: UInt64, isCompressed: Bool = false, _ envelope: () -> Bytes?) {
            guard offset >= start, records.count < limit else { return }
            records.append(
                StreamRecord(offset: offset, time: chunk.time, envelope: envelope(), isCompressed: isCompressed))
        }
        guard chunk.format == .amqp10 else {
            chunk.forEachEnvelope { offset, envelope in add(offset) { envelope } }
            return records
        }
        let key = Bytes(stream)
        func envelope(_ message: Slice<UnsafeRawBufferPointer>) -> Bytes {
            var writer = ByteWriter()
            MessageConversion.appendEnvelope(ofAMQP10: .init(rebasing: message), stream: key, to: &writer)
            return writer.take()
        }
        chunk.data.withUnsafeBytes { data in
            var offset = chunk.firstOffset
            var position = 0
            while records.count < limit, let entry = StreamEntry(in: data, at: position) {
                if let batch = entry.subBatch {
                    let content = offset + UInt64(entry.recordCount) > start ? UnpackedSubBatch(entry, in: data) : nil
                    for index in 0..<entry.recordCount {
                        add(offset + UInt64(index), isCompressed: batch.compression != 0) {
                            content.map { found in found.data.withUnsafeBytes { envelope($0[found.messages[index]]) } }
                        }
                    }
                } else {
                    add(offset) { envelope(data[entry.payload]) }
                }
                offset += UInt64(entry.recordCount)
                position = entry.payload.upperBound
            }
        }
        return records
    }
}
