/// The answer of `/api/warren/moves`: the changes of replicas that have not finished.
package struct PendingMoves: Codable, Sendable {
    package var count, blocked_count: Int
    /// The first few changes. Blocked changes come last.
    package var queues: [ListedQueue]
    /// Whether a leader is copying data to a new replica, and the copy is making progress.
    package var copying: Bool

    package init(running: [ListedQueue], blocked: [ListedQueue], isCopying: Bool) {
        (count, blocked_count, copying) = (running.count + blocked.count, blocked.count, isCopying)
        queues = Array((running + blocked).prefix(AffectedQueues.maxListed))
    }
}
