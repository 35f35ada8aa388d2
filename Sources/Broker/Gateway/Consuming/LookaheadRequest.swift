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
    fileprivate var requested: UInt32 = 0
    /// The acknowledgements since the last `reviewLookahead`, which runs about twice a second.
    fileprivate var recent = 0
}

extension Subscription {
    private func neededLookahead(for acknowledgements: Int) -> UInt32 {
        acknowledgements >= 128
            ? min(max(64, 8 &* options.prefetch), Lookahead.largestLimit) : acknowledgements >= 16 ? 8 : 0
    }

    @inline(__always)
    func noteAcknowledgements(_ count: Int) {
        guard (1...Lookahead.largestPrefetch).contains(options.prefetch) else { return }
        pace.lookahead.recent &+= count
        let needed = neededLookahead(for: pace.lookahead.recent)
        if needed > pace.lookahead.limit { request(lookahead: needed) }
    }

    /// Lowers the limit once the consumer's rate has halved, and applies policy changes.
    func reviewLookahead() {
        let needed = neededLookahead(for: 2 &* pace.lookahead.recent)
        pace.lookahead.recent = 0
        if pace.lookahead.limit > 0 { request(lookahead: min(needed, pace.lookahead.limit)) }
    }

    private func request(lookahead limit: UInt32) {
        pace.lookahead.limit = limit
        guard state == .active, !options.usesCredit, options.link == 0, let session, !session.handle.isTransient,
            channel.access.topology.isEnabled(.lookahead)
        else { return }
        let isAllowed =
            queueRecord.map(channel.access.topology.deliversAhead) == true
            || channel.gateway.planted(.alwaysDeliversAhead)
        let allowed = isAllowed ? limit : 0
        guard allowed != pace.lookahead.requested else { return }
        pace.lookahead.requested = allowed
        session.handle.client.lookAhead(session.id, consumer: consumer, allowed)
        session.handle.markDirty()
    }
}
