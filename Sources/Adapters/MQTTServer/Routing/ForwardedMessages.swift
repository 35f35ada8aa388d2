/// Deduplicates forwarded messages by the last number of each recent publisher. A QoS 2 message or a will is forwarded
/// again if the forwarding node fails before the store has recorded the first attempt.
struct ForwardedMessages {
    /// At least this many publishers are remembered.
    private static let limit = 65_536

    /// The last number of each publisher.
    private var currentGeneration: [UInt64: UInt64] = [:]
    private var previousGeneration: [UInt64: UInt64] = [:]

    /// Returns whether a message is new.
    mutating func admit(_ origin: MessageOrigin) -> Bool {
        guard origin.number > currentGeneration[origin.publisher] ?? previousGeneration[origin.publisher] ?? 0 else {
            return false
        }
        if currentGeneration.count >= ForwardedMessages.limit {
            (previousGeneration, currentGeneration) = (currentGeneration, [:])
        }
        currentGeneration[origin.publisher] = origin.number
        return true
    }
}
