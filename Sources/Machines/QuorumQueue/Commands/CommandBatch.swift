public import Primitives

public enum CommandLimits {
    /// Largest session number, sequence number and delivery number, so that sums cannot overflow.
    public static let number: UInt64 = 1 << 62 - 1
    /// Longest consumer tag in bytes.
    public static let tag = 1_024
}

/// Commands as encoded in a log entry. Several batches can share an entry, which then holds all their headers, followed
/// by all their bodies in the same order.
public struct CommandBatch: Hashable, Sendable {
    public var headers: Bytes
    /// The bodies of the messages, in the order of the headers.
    public var bodies: Bytes
    /// The number of commands. Each message counts as one, and session headers do not count.
    public var commandCount: Int

    public init(headers: Bytes, bodies: Bytes, commandCount: Int) {
        self.headers = headers
        self.bodies = bodies
        self.commandCount = commandCount
    }

    @inlinable public var byteCount: Int { headers.count + bodies.count }

    /// Returns a copy with one command replaced by a no-op; nil if that command is an enqueue or is not in the batch.
    public func replacingWithNoOp(_ sequence: UInt64, of session: SessionID) -> CommandBatch? {
        headers.withUnsafeBytes { buffer in
            var reader = CommandReader(buffer)
            // The sequence number of the next command to be read; nil if that command does not belong to `session`.
            var next: UInt64?
            while true {
                let start = reader.offset
                guard let command = try? reader.next() else { return nil }
                if case .session(let id, let first, _) = command {
                    next = id == session ? first : nil
                } else if let number = next {
                    guard number != sequence else {
                        if case .enqueue = command { return nil }
                        var writer = ByteWriter()
                        writer.write(UnsafeRawBufferPointer(rebasing: buffer[..<start]))
                        // The no-op is a detach of a consumer number that is never used.
                        writer.write(CommandTag.detach.rawValue)
                        writer.writeVarint(UInt64(UInt32.max))
                        writer.write(UnsafeRawBufferPointer(rebasing: buffer[reader.offset...]))
                        return CommandBatch(headers: writer.take(), bodies: bodies, commandCount: commandCount)
                    }
                    next = number + UInt64(command.count)
                }
            }
        }
    }
}
