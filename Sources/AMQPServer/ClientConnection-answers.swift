import Gateway
import Logging
import Primitives

/// The output that a client has asked for and may not have read: returns, confirms, gets and replies to methods.
/// Deliveries to consumers are not among them, because they have a flow control of their own.
struct UnreadAnswers {
    /// Fewer bytes than this are not counted, so that most flushes need not ask the socket.
    fileprivate static let least = 64 << 10
    /// How long a client may read nothing while the node needs the memory.
    fileprivate static let timeout = Interval.seconds(30)

    /// An upper bound of their size.
    fileprivate var bytes = 0
    /// The position in the connection's output at which the last one ends.
    fileprivate var end = 0
    /// How much of the output the socket had taken at the last check, and when that last grew.
    fileprivate var taken = 0
    fileprivate var lastProgress = Instant.zero
}

extension ClientConnection {
    /// Counts what was written to `output` since it had `start` bytes as an answer.
    @inline(__always)
    func noteAnswer(from start: Int) {
        unreadAnswers.bytes += output.count - start
        unreadAnswers.end = Int(truncatingIfNeeded: sentBytes) + output.count
    }

    /// Tells the gateway how many answers are unread, which may stop or resume this connection.
    @inline(__always)
    func checkAnswers() {
        if unreadAnswers.bytes >= UnreadAnswers.least && stage == .open { countAnswers() }
    }

    private func countAnswers() {
        let taken = Int(truncatingIfNeeded: sentBytes) - (hasLostSocket ? 0 : transport.waitingBytes)
        if taken > unreadAnswers.taken || gateway.unreadAnswerBytes == 0 { unreadAnswers.lastProgress = broker.now }
        unreadAnswers.taken = taken
        unreadAnswers.bytes = max(0, min(unreadAnswers.bytes, unreadAnswers.end - taken))
        let wasBehind = gateway.isBehindOnAnswers
        gateway.noteUnreadAnswers(
            unreadAnswers.bytes >= UnreadAnswers.least ? unreadAnswers.bytes : 0,
            socketKeepsUp: hasLostSocket || transport.isWritable)
        guard wasBehind && !gateway.isBehindOnAnswers else { return }
        for channel in openChannels { channel.replay() }
    }

    /// Closes the connection of a client that reads nothing while the node needs the memory of its answers.
    func expireAnswers(now: Instant) {
        checkAnswers()
        guard gateway.areUnreadAnswersInTheWay, now - unreadAnswers.lastProgress > UnreadAnswers.timeout else { return }
        gateway.log(
            "connection closed: the client is not reading its returned messages and other replies", level: .warning)
        finish()
    }
}
