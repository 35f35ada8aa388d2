import Primitives
import QuorumQueue
import Topology

/// How a subscription is slowed down while its client does not read.
///
/// Output for such a client stays in this node's memory. Once the connection is backed up, the queue's leader is asked
/// to pause the consumer's deliveries, and its prefetch is lowered so that new messages go to other consumers. If the
/// pause lasts and other consumers are idle, the messages that were never sent go back to the queue.
///
/// If the node has no room for them, the deliveries that still arrive are requeued instead.
struct Throttle {
    enum Flow {
        /// As many messages as the prefetch allows.
        case full
        /// The queue was asked to assign one message at a time and has not answered. Arriving messages are requeued.
        case reducing
        /// One message at a time.
        case reduced
    }

    fileprivate(set) var flow = Flow.full
    /// Whether the queue's leader was asked to pause the deliveries.
    fileprivate var isPaused = false
    /// Distinguishes a pause from the next one.
    fileprivate var pauseCount: UInt32 = 0
    /// The `GatewayLoop.deliveryTime` of the oldest auto-acknowledged delivery that the socket has not accepted.
    var unreadSince: UInt32 = 0
}

extension Subscription {
    /// How long a paused consumer keeps its unsent messages. A client that merely reads slowly resumes sooner.
    private static let holdTime = Interval.seconds(1)

    /// For a consumer without a prefetch count: how many messages the queue may assign beyond the unsettled ones.
    static let headroom = QueueSettings().defaultPrefetch

    /// Lets a consumer without a prefetch count hold any number of messages. The limit follows what the client has
    /// received, so the queue never assigns its whole backlog at once.
    func slideLimit() {
        guard let limit = slidingLimit, state == .active else { return }
        let unsettledCount = outstanding
        let headroom = Int(Subscription.headroom)
        guard unsettledCount + headroom / 2 > Int(limit) || unsettledCount + 4 * headroom < Int(limit) else { return }
        slidingLimit = UInt32(clamping: unsettledCount + headroom)
        updateWindow()
    }

    /// Pauses this consumer after a delivery to a backed-up connection. If the backlog has reached twice its limit,
    /// pauses all consumers of the connection, because each could otherwise add one large message.
    func pauseAfterDelivery() {
        guard !throttle.isPaused, session != nil else { return }
        guard output.waitingBytes >= 2 * channel.gateway.configuration.backlogLimit else { return pause() }
        for channel in channel.connection.channelsInOrder {
            for subscription in channel.subscriptions.consumers { subscription.pause() }
        }
    }

    /// Pauses the deliveries of a consumer whose connection is backed up.
    func pause() {
        guard !throttle.isPaused, throttle.flow == .full, state == .active || state == .attaching, let session
        else { return }
        throttle.isPaused = true
        throttle.pauseCount &+= 1
        let pause = throttle.pauseCount
        updatePause()
        output.throttled.append(self)
        // A queue with a length limit would drop or refuse the messages that it can no longer assign.
        guard queueArguments.map({ !Subscription.hasLengthLimit($0) }) ?? false else { return }
        guard outstandingLimit != 1 else { return awaitIdleConsumers(during: pause) }
        throttle.flow = .reduced
        // The callback runs after the leader has reported all messages assigned under the previous prefetch.
        session.setPrefetch(consumer, window) { [self] in awaitIdleConsumers(during: pause) }
    }

    /// Requeues the unsent messages once the queue has nothing else for its other consumers. Without such consumers
    /// they stay assigned, because a requeued message is marked as redelivered.
    private func awaitIdleConsumers(during pause: UInt32) {
        channel.gateway.node.schedule(after: Subscription.holdTime) { [weak self] in
            guard let self, isStillPaused(pause), let queue = queueRecord,
                !channel.gateway.hasSingleActiveConsumer(queue)
            else {
                return
            }
            channel.gateway.queues.counts(of: queue) { [self] answer in
                guard isStillPaused(pause) else { return }
                // In a work queue, the unsent messages may be blocking ready ones.
                let mayBlockConsumers = session?.handle.workQueue?.mayBlockConsumers == true
                guard let counts = answer.counts, counts.ready == 0 || mayBlockConsumers, counts.consumers > 1,
                    mayRequeue
                else {
                    return awaitIdleConsumers(during: pause)
                }
                if let last = session?.returnHeld(consumer) { credit?.noteReceived(through: last) }
                // The queue may assign another message, which would block its message group.
                if mayBlockConsumers { awaitIdleConsumers(during: pause) }
            }
        }
    }

    private func isStillPaused(_ pause: UInt32) -> Bool {
        throttle.isPaused && throttle.pauseCount == pause && state == .active && session != nil
    }

    /// Requeues a delivery to a backed-up connection if the node has no room for those that arrive until a pause takes
    /// effect.
    ///
    /// - Returns: whether it did.
    func requeuesExcess(_ number: UInt64) -> Bool {
        if throttle.flow == .full, !throttle.isPaused, session != nil, outstandingLimit != 1,
            channel.gateway.clientBudget.isExhausted, mayRequeue
        {
            reduceFlow()
        }
        guard throttle.flow == .reducing else { return false }
        requeue(number...number, .unused)
        return true
    }

    private var queueArguments: TopologyArguments? {
        queueRecord.map { channel.gateway.effectiveArguments(of: $0) }
    }

    private static func hasLengthLimit(_ arguments: TopologyArguments) -> Bool {
        arguments["max-length"] != nil || arguments["max-length-bytes"] != nil
    }

    /// Whether a requeued message returns to its old position. A queue over its length limit would drop it, and a queue
    /// with delayed retries would reorder it.
    var mayRequeue: Bool {
        guard let arguments = queueArguments else { return false }
        let retryType = arguments["delayed-retry-type"]
        return !Subscription.hasLengthLimit(arguments) && retryType != .string("all")
            && retryType != .string("returned")
    }

    private func reduceFlow() {
        throttle.flow = .reducing
        session?.setPrefetch(consumer, window) { [self] in
            throttle.flow = .reduced
            if output.isBackedUp { output.throttled.append(self) } else { unthrottle() }
        }
    }

    /// Restores the full flow, because the client reads again.
    func unthrottle() {
        guard state == .active || state == .attaching else { return }
        if let feed { return feed.resume() }
        precondition(throttle.isPaused || throttle.flow == .reduced, "only a throttled consumer waits for its client")
        if throttle.isPaused {
            throttle.isPaused = false
            updatePause()
        }
        guard throttle.flow == .reduced else { return }
        throttle.flow = .full
        updateWindow()
        credit?.update()
    }

    /// Tells the queue's leader whether to pause the deliveries.
    func updatePause() { session?.setPaused(consumer, throttle.isPaused || credit?.isOverfull == true) }
}
