package import Primitives

/// A queue's messages in the backup format, as used in requests, responses and the backup file.
///
/// Each message has, in little-endian order: a u64 time in milliseconds since 1970 before which it is not delivered, or
/// 0 for none; a u32 length; and the message as the queue stored it.
package struct BackupMessages: Sendable {
    /// The maximum size of a part. It covers 1 MiB plus the largest log entry, which must fit through a peer link.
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

    /// Splits encoded messages into runs of at most `count`, without decoding them.
    ///
    /// - Throws: as `init(decoding:)`.
    package static func split(_ bytes: Bytes, every count: Int) throws -> [Bytes] {
        try bytes.withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            var runs: [Bytes] = []
            repeat {
                let start = reader.offset
                for _ in 0..<count {
                    guard !reader.isAtEnd else { break }
                    try reader.skip(8)
                    try reader.skip(Int(try reader.read(UInt32.self)))
                }
                runs.append(bytes[start..<reader.offset])
            } while !reader.isAtEnd
            return runs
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
