import Primitives
public import QuorumQueue

/// A group is a series of a session's commands that share one batch, and are therefore stored atomically.
extension QueueClient {
    /// Starts a new batch unless the group fits into the current one. A group larger than a batch is still split.
    /// - Parameter bytes: the total size of the group's messages.
    public mutating func beginGroup(_ session: SessionID, commands: Int, bytes: Int) {
        guard let index = open(session) else { return }
        // Earlier settlements do not belong to the group.
        settleNow(index)
        let size = bytes + commands * QueueClient.headerAllowance
        let fits =
            encoder.commandCount + commands <= EntryHeader.commandLimit
            && encoder.byteCount + size <= EntryHeader.sizeLimit - 2 * CommandLimits.tag
        if !fits { seal() }
    }

    /// Encodes the group's pending settlements, so that they join its batch.
    public mutating func endGroup(_ session: SessionID) {
        guard let index = open(session) else { return }
        settleNow(index)
    }

    /// Turns the session's pending settlements into commands.
    /// - Returns: the sequence number of its last command; nil when every command is answered or the session is gone.
    public mutating func lastUnanswered(_ session: SessionID) -> UInt64? {
        guard let index = open(session) else { return nil }
        settleNow(index)
        return sessions[index].unanswered > 0 ? sessions[index].lastSequence : nil
    }

    /// An upper bound on the header size of a command in a group, in bytes.
    private static var headerAllowance: Int { 64 }
}
