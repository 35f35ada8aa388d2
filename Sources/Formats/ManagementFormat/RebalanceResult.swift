/// The answer of `/api/warren/moves/reserve`, and of the routes that rebalance, grow or shrink many queues.
package struct RebalanceResult: Codable, Sendable {
    package var queues = 0
    /// The number of queues that stay under-replicated because there are too few nodes.
    package var short: Int?

    package init() {}
}
