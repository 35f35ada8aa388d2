/// Remembers how far the messages of recent publishers have been delivered to this gateway's clients. A QoS 2 message
/// or a will is forwarded again if the node that forwarded it first is lost before that is recorded.
struct ForwardedMessages {
    /// At least this many publishers are remembered.
    private static let limit = 65_536

    /// The last number of each publisher.
    private var recent: [UInt64: UInt64] = [:]
    private var older: [UInt64: UInt64] = [:]

    /// Returns whether a message is new.
    mutating func admit(_ origin: MessageOrigin) -> Bool {
        guard origin.number > recent[origin.publisher] ?? older[origin.publisher] ?? 0 else { return false }
        if recent.count >= ForwardedMessages.limit { (older, recent) = (recent, [:]) }
        recent[origin.publisher] = origin.number
        return true
    }
}
