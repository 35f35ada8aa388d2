import Primitives

/// A commit in progress. Its channels outlive their client until it ends, because messages that were sent cannot be
/// withdrawn, and the transaction's acknowledgements must follow them.
final class PendingCommit {
    private static let checkInterval = Interval.milliseconds(500)

    private var channels: [GatewayChannel]
    private let gateway: GatewayLoop
    private let since: Instant
    /// Whether the commit is counted in `ConnectionCount`, because a channel has lost its client.
    private var isCounted = false

    init(of channels: [GatewayChannel], on gateway: GatewayLoop) {
        self.channels = channels
        self.gateway = gateway
        since = gateway.now
        for channel in channels { channel.commit = self }
    }

    private var hasStalled: Bool { channels.contains { $0.timeoutRefusal(since: since, now: gateway.now) != nil } }

    /// Returns whether the channels must stay open for this commit although their client is gone.
    func outlivesClient() -> Bool {
        guard !hasStalled, !gateway.planted(.commitAbandoned),
            channels.contains(where: {
                $0.transaction?.settlements.isEmpty == false || !$0.publisher.transaction.held.messages.isEmpty
            })
        else { return false }
        guard !isCounted else { return true }
        isCounted = gateway.connectionCount.admitCommit(limit: gateway.configuration.connectionLimit)
        if isCounted { scheduleStallCheck() }
        return isCounted
    }

    private func scheduleStallCheck() {
        gateway.node.schedule(after: PendingCommit.checkInterval) { [weak self] in
            guard let self, isCounted else { return }
            if hasStalled { end() } else { scheduleStallCheck() }
        }
    }

    /// Ends the commit, and the channels that stayed open only for it.
    func end() {
        let committedChannels = channels
        channels = []
        if isCounted { gateway.connectionCount.endCommit() }
        isCounted = false
        for channel in committedChannels { channel.commit = nil }
        for channel in committedChannels where channel.hasLostClient { channel.end() }
    }
}
