package import Primitives

/// Messages of a queue as a backup has them, in the API's answers and requests and in the file.
///
/// Layout, little-endian, for each: u64 time in milliseconds since 1970 before which it is delivered to nobody, 0 for
/// none; u32 length; the message as the queue stored it.
package struct BackupMessages: Sendable {
    /// Bytes of one part at most: 1 MiB and what one entry holds, which is less than a link between nodes carries.
    package static let partLimit = 160 << 20

    package var messages: [(message: Bytes, due: WallTime)] = []

    package init() {}

    /// - Throws: `DecodingFailure` when the bytes end within a message.
    package init(decoding bytes: Bytes) throws {
        try bytes.withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            while !reader.isAtEnd {
                let due = WallTime(milliseconds: try reader.read())
                let length = Int(try reader.read(UInt32.self))
                let start = reader.offset
                try reader.skip(length)
                messages.append((bytes[start..<start + length], due))
            }
        }
    }

    package func encode(into writer: inout ByteWriter) {
        for (message, due) in messages {
            writer.write(due.milliseconds)
            writer.write(UInt32(message.count))
            writer.write(message)
        }
    }
}
