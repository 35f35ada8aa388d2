public import Primitives

/// Bounds of the command format.
public enum CommandLimits {
    /// Largest session number, sequence number and delivery number, so that sums cannot overflow.
    public static let number: UInt64 = 1 << 62 - 1
    /// Longest consumer tag in bytes.
    public static let tag = 1_024
}

/// Commands as they stand in an entry. Batches concatenate: the headers of several, then their bodies in the same
/// order, are the headers and bodies of one entry.
public struct CommandBatch: Hashable, Sendable {
    /// The command headers.
    public var headers: Bytes
    /// The bodies of the messages, in the order of the headers.
    public var bodies: Bytes
    /// Commands in the headers, each message counted, session headers not.
    public var commandCount: Int

    /// A batch of parts that belong together.
    public init(headers: Bytes, bodies: Bytes, commandCount: Int) {
        self.headers = headers
        self.bodies = bodies
        self.commandCount = commandCount
    }

    /// Bytes of headers and bodies.
    @inlinable public var byteCount: Int { headers.count + bodies.count }

    /// The same batch with a command that changes nothing in the place of one; nil when the command is not in it, or a
    /// message.
    public func withdrawing(_ sequence: UInt64, of session: SessionID) -> CommandBatch? {
        headers.withUnsafeBytes { buffer in
            var reader = CommandReader(buffer)
            // The number of the next command, while they are the session's.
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
                        // No consumer has this number.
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
