public import Primitives

/// The source of a batch, which determines the commands that it may contain.
public enum CommandOrigin: Hashable, Sendable {
    /// A gateway (an event loop that serves clients). It may send only commands of its own node's sessions.
    case gateway(NodeID)
    /// The queue's leader, which may issue any command.
    case leader
}

extension CommandReader {
    /// Validates a batch in one pass before it is proposed. Every header must be well-formed and allowed for `origin`.
    /// Session commands must follow a session header and have sequence numbers within bounds. A command has number 1 if
    /// and only if it is `open`. There may be at most 4,096 commands, and `bodiesLength` must match the headers.
    /// - Returns: the number of commands.
    /// - Throws: at the first violation. The batch must then not be proposed.
    public static func validate(
        headers: UnsafeRawBufferPointer, bodiesLength: Int, origin: CommandOrigin
    ) throws(DecodingFailure) -> Int {
        var reader = CommandReader(headers)
        var commandCount = 0
        var bodies = 0
        var sequence: UInt64?
        while let command = try reader.next() {
            commandCount += command.count
            if case .session(let id, let first, _) = command {
                if case .gateway(let node) = origin, id.gateway.node != node { throw .invalid("session's node") }
                sequence = first
                continue
            }
            if command.isLeaderOnly {
                guard origin == .leader else { throw .invalid("command's origin") }
                sequence = nil
                continue
            }
            guard let currentSequence = sequence else { throw .invalid("command without a session") }
            guard (command == .open) == (currentSequence == 1) else { throw .invalid("open") }
            guard currentSequence <= CommandLimits.number - UInt64(command.count) else { throw .invalid("sequence") }
            sequence = currentSequence + UInt64(command.count)
            if case .enqueue(let run) = command {
                bodies += run.bodiesLength
                guard bodies <= bodiesLength else { throw .invalid("bodies' length") }
            }
            guard commandCount <= EntryHeader.commandLimit else { throw .invalid("number of commands") }
        }
        guard commandCount <= EntryHeader.commandLimit else { throw .invalid("number of commands") }
        guard bodies == bodiesLength else { throw .invalid("bodies' length") }
        return commandCount
    }

    /// Validates a batch's headers, its `commandCount` and, optionally, every body's checksum.
    public static func validate(_ batch: CommandBatch, origin: CommandOrigin, checksums: Bool) throws(DecodingFailure) {
        let count = try batch.headers.withUnsafeBytes { headers throws(DecodingFailure) in
            try validate(headers: headers, bodiesLength: batch.bodies.count, origin: origin)
        }
        guard count == batch.commandCount else { throw .invalid("number of commands") }
        guard checksums else { return }
        let table = MessageTable(headers: batch.headers, bodiesLength: batch.bodies.count)
        for ordinal in 0..<table.count {
            guard let message = table[ordinal], CRC32C.checksum(batch.bodies[message.range]) == message.checksum else {
                throw .invalid("body's checksum")
            }
        }
    }
}
