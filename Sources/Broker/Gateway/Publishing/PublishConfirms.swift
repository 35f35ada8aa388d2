import Primitives

/// Numbers a channel's publishes, collects the answers of their queues, and tells the adapter when some are complete.
package final class PublishConfirms: PublisherPart {
    package var mode = Publisher.Mode.unconfirmed
    /// Whether the client waits for the next message's confirm, for protocols that choose this per message.
    package var expectsConfirms = true
    /// Whether a message is refused if a node-local target queue is deleted before confirming it.
    /// Protocols in which a refusal closes the connection turn this off. Otherwise any subscriber that leaves a topic
    /// could disconnect the topic's publishers.
    package var refusesForDeletedTransientQueues = true
    private(set) var ledger = ConfirmLedger()
    /// The publish that is sampled for confirm latency, and its start time. The tag is 0 if there is none.
    private var timedTag: UInt64 = 0
    private var timedSince = Instant.zero
    /// Whether the adapter has been told that confirms are pending.
    private var isAdapterNotified = false

    package var nextNumber: UInt64 { ledger.next }

    /// Every publish below this number has been confirmed or refused, and its answer has been taken.
    package var oldestUnconfirmed: UInt64 { ledger.oldest }

    /// Assigns a message its publish number; 0 if publishes are not confirmed.
    @inline(__always)
    func nextTag(for message: CurrentPublish, targets: Int) -> UInt64 {
        let tag = mode == .unconfirmed ? 0 : ledger.publish(targets: targets)
        // A transaction's routes are checked before its commit.
        if message.state.unleasedRoute != nil, let route = message.takeUnleasedRoute(), mode == .confirming {
            gateway.lease.holdConfirm(tag, of: self, route)
        }
        if timedTag == 0 && mode == .confirming {
            timedTag = tag
            timedSince = gateway.node.instant
        }
        return tag
    }

    /// Makes a publish wait for one more answer.
    func addTarget(to tag: UInt64) { ledger.addTarget(to: tag) }

    /// Makes the outcome of a publish a refusal. Its queues still have to answer.
    func markRefused(_ tag: UInt64, _ reason: PublishOutcome.Reason) { ledger.refuse(tag, reason) }

    /// Numbers a message that goes to no queue, and refuses it.
    func refuseUnsent() {
        let tag = ledger.publish(targets: 1)
        refuse(tag...tag, .unavailable)
    }

    /// Records one queue's answer to the publishes in `tags`. `isStored` is false if the queue was deleted instead.
    func confirm(_ tags: ClosedRange<UInt64>, isStored: Bool = true) {
        ledger.applied(tags, isStored: isStored)
        if !isAdapterNotified { notifyAdapter() }
    }

    /// Refuses the publishes of these numbers on behalf of one queue, which will not answer them.
    func refuse(_ tags: ClosedRange<UInt64>, _ reason: PublishOutcome.Reason) {
        for tag in tags { ledger.refuse(tag, reason) }
        confirm(tags, isStored: false)
    }

    func notifyAdapter() {
        guard !isAdapterNotified else { return }
        isAdapterNotified = mode == .confirming
        channel.confirmsAreDue()
    }

    /// Whether the client is told the outcome of the current message.
    var isAnswered: Bool { mode == .transactional || mode == .confirming && expectsConfirms }

    package var unconfirmed: Int { ledger.unconfirmed }

    /// Emits the outcomes of the publishes that have become complete since the last call.
    package func take(_ emit: (ConfirmAnswer) -> Void) {
        isAdapterNotified = false
        guard ledger.hasAnswers else { return }
        let channel = channel
        ledger.drain { answer in
            emit(answer)
            if channel.traced.hasPublishes { channel.traceConfirm(answer) }
        }
        if timedTag != 0 && ledger.isAnswered(timedTag) {
            gateway.statistics.confirmTimes.note(gateway.node.instant - timedSince)
            timedTag = 0
        }
    }

    /// Answers publishes whose queue was deleted before it confirmed them. They are refused if they were mandatory, or
    /// if a route may have been added since. Otherwise the deleted queue does not count as one of their targets.
    func answerForDeletedQueue(_ publishes: [ClosedRange<UInt64>], _ routing: RoutingMark?) {
        guard !publishes.isEmpty else { return }
        gateway.confirmMetadata { [self, channel] isCurrent in
            guard !channel.hasEnded else { return }
            let isUnroutable =
                isCurrent
                && routing == RoutingMark(routeGeneration: gateway.freshness.routeGeneration, isMandatory: false)
            for tags in publishes {
                if isUnroutable { confirm(tags, isStored: false) } else { refuse(tags, .queueDeleted) }
            }
        }
    }
}

/// Routing state that decides how unconfirmed publishes are answered if their queue is deleted.
struct RoutingMark: Hashable {
    /// `MetadataFreshness.routeGeneration` when they were routed.
    var routeGeneration: UInt64
    var isMandatory: Bool
}
