/// The answer of `/api/warren/leaders`.
package struct QueueLeaders: Codable, Sendable {
    package var queues: Int
    /// How many queues each node leads, by its name.
    package var leaders: [String: Int] = [:]
    /// The names of replicated queues without a reachable leader.
    package var without_leader: [String]

    package init(queues: Int, leaderless: [String]) { (self.queues, without_leader) = (queues, leaderless) }
}
