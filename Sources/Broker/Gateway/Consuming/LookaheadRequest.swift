import Primitives
import QueueClient
import QuorumQueue
import Topology

/// A consumer's lookahead (speculative delivery): how many messages the queue's leader may send before the consumer's
/// acknowledgements are committed.
///
/// If the leader's node and the consumer's node both fail, that many messages are redelivered. A consumer therefore
/// requests only as much as its rate needs, and a slow consumer requests none.
struct LookaheadRequest {
    /// The lookahead that the consumer's rate needs.
    fileprivate(set) var limit: UInt32 = 0
    /// The lookahead last sent to the queue: `limit`, or 0 if the queue has lookahead disabled.
    fileprivate var requestedLimit: UInt32 = 0
    /// The acknowledgements since the last `adjustLookahead`, which runs about twice a second.
    fileprivate var recentAcks = 0
}

extension Subscription {
    private func neededLookahead(for acknowledgements: Int) -> UInt32 {
        acknowledgements >= 128
            ? min(max(64, 8 &* options.prefetch), Lookahead.largestLimit) : acknowledgements >= 16 ? 8 : 0
    }

    @inline(__always)
    func noteAcknowledgements(_ count: Int) {
        guard (1...Lookahead.largestPrefetch).contains(options.prefetch) else { return }
        ackRate.lookahead.recentAcks &+= count
        let neededLimit = neededLookahead(for: ackRate.lookahead.recentAcks)
        if neededLimit > ackRate.lookahead.limit { request(lookahead: neededLimit) }
    }

    /// Lowers the limit once the consumer's rate has halved, and applies policy changes.
    func adjustLookahead() {
        let neededLimit = neededLookahead(for: 2 &* ackRate.lookahead.recentAcks)
        ackRate.lookahead.recentAcks = 0
        if ackRate.lookahead.limit > 0 { request(lookahead: min(neededLimit, ackRate.lookahead.limit)) }
    }

    private func request(lookahead limit: UInt32) {
        ackRate.lookahead.limit = limit
        guard state == .active, !options.usesCredit, options.link == 0, let session, !session.handle.isTransient,
            channel.access.topology.isEnabled(.lookahead)
        else { return }
        let isAllowed =
            queueRecord.map(channel.access.topology.deliversAhead) == true
            || channel.gateway.planted(.alwaysDeliversAhead)
        let allowedLimit = isAllowed ? limit : 0
        guard allowedLimit != ackRate.lookahead.requestedLimit else { return }
        ackRate.lookahead.requestedLimit = allowedLimit
        session.handle.client.lookAhead(session.id, consumer: consumer, allowedLimit)
        session.handle.markDirty()
    }
}
