import Primitives
public import QuorumQueue

/// Commands of a session that are stored all or none, because one batch holds them.
extension QueueClient {
    /// Makes sure that the next commands come into one batch, if a batch takes so many.
    /// - Parameter bytes: of their messages.
    public mutating func beginGroup(_ session: SessionID, commands: Int, bytes: Int) {
        guard let place = open(session) else { return }
        // What was settled before is no part of it.
        settleNow(place)
        let size = bytes + commands * QueueClient.headerAllowance
        let fits =
            encoder.commandCount + commands <= EntryHeader.commandLimit
            && encoder.byteCount + size <= EntryHeader.sizeLimit - 2 * CommandLimits.tag
        if !fits { seal() }
    }

    /// Puts what the group settled into its batch.
    public mutating func endGroup(_ session: SessionID) {
        guard let place = open(session) else { return }
        settleNow(place)
    }

    /// Turns the session's pending settlements into commands.
    /// - Returns: the sequence number of its last command; nil when every command is answered or the session is gone.
    public mutating func lastUnanswered(_ session: SessionID) -> UInt64? {
        guard let place = open(session) else { return nil }
        settleNow(place)
        return sessions[place].unanswered > 0 ? sessions[place].lastSequence : nil
    }

    /// More than the header of any command of a group takes, in bytes.
    private static var headerAllowance: Int { 64 }
}
