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
        if !QueueClient.fitsBatch(commands: commands, bytes: bytes, after: (encoder.commandCount, encoder.byteCount)) {
            seal()
        }
    }

    /// Whether commands whose bodies have this many bytes are sure to fit into the rest of a batch.
    public static func fitsBatch(commands: Int, bytes: Int, after used: (commands: Int, bytes: Int) = (0, 0)) -> Bool {
        used.commands + commands <= EntryHeader.commandLimit
            && used.bytes + bytes + overhead(ofCommands: commands) <= EntryHeader.sizeLimit
    }

    /// Announces a transaction's messages for this queue, which the caller must publish next.
    public mutating func announce(_ part: TransactionPart, in session: SessionID) {
        guard let index = open(session) else { return }
        _ = begin(index, size: 0)
        encoder.transactionPart(part)
    }

    /// Makes the queue stage the session's following settlements until `commit`.
    public mutating func stageSettlements(_ session: SessionID) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
        _ = begin(index, size: 0)
        encoder.stageSettlements()
    }

    /// Makes the queue apply the session's staged transaction, which may span any number of batches.
    /// - Returns: the sequence number; 0 when the session is gone. An `outcome` event reports a rejection.
    public mutating func commit(_ session: SessionID, messages: Int) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.commit(messages: UInt32(messages))
        return sequence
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
