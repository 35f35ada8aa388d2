import Primitives
public import QuorumQueue

/// A command group is a series of a session's commands that share one batch, and are therefore stored atomically.
extension QueueClient {
    /// Makes room for the next `commands` commands in one batch, so that they are stored atomically. They are still
    /// split if they exceed the limits of a batch.
    /// - Parameter bytes: the total size of their message bodies.
    public mutating func beginGroup(_ session: SessionID, commands: Int, bytes: Int) {
        guard let index = open(session) else { return }
        // Encode earlier acknowledgements first, because they are not among the commands to be stored atomically.
        encodeSettlements(index)
        let size = bytes + QueueClient.overhead(ofCommands: commands)
        let fits =
            encoder.commandCount + commands <= EntryHeader.commandLimit
            && encoder.byteCount + size <= EntryHeader.sizeLimit
        if !fits { seal() }
    }

    /// Announces a transaction's messages for this queue, which the caller must publish next.
    public mutating func announce(_ part: TransactionPart, in session: SessionID) {
        guard let index = open(session) else { return }
        _ = begin(index, size: 0)
        encoder.transactionPart(part)
    }

    /// Ends a series of commands that are stored atomically, and adds its buffered acknowledgements to their batch.
    public mutating func endGroup(_ session: SessionID) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
    }

    /// Turns the session's pending settlements into commands.
    /// - Returns: the sequence number of its last command; nil when every command is answered or the session is gone.
    public mutating func lastUnanswered(_ session: SessionID) -> UInt64? {
        guard let index = open(session) else { return nil }
        encodeSettlements(index)
        return sessions[index].unanswered > 0 ? sessions[index].lastSequence : nil
    }

    /// Makes the leader commit the session's unanswered settlements now, because a client waits for them. The leader
    /// may defer a batch of only settlements, so this appends a `serve` command. Requires `orderedQueueCommands`.
    public mutating func expedite(_ session: SessionID) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
        guard sessions[index].unanswered > 0, sessions[index].lastSettlement == sessions[index].lastSequence else {
            return
        }
        _ = begin(index, size: 0)
        encoder.serve()
    }

    /// An upper bound on the bytes of a batch that commands need besides their bodies.
    public static func overhead(ofCommands count: Int) -> Int { 96 * count + 2 * CommandLimits.tag }
}
