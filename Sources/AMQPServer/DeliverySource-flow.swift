import Gateway
import Primitives
import QuorumQueue
import Topology

// Output for a client that does not read stays in this node's memory. Once the connection is backed up, the queue's
// leader is asked to pause the consumer's deliveries, and its prefetch is lowered so that new messages go to others.
// If the pause lasts and other consumers are idle, the messages that were never sent go back to the queue.
//
// While the cluster has nodes that cannot pause, the deliveries that still arrive are given back instead.
extension DeliverySource {
    /// How many messages the queue assigns to the consumer.
    enum Flow {
        /// As many as the prefetch allows.
        case full
        /// The queue was asked for one message at a time and has not answered yet. What still arrives is given back.
        case narrowing
        /// One message at a time.
        case narrow
    }

    /// How long a paused consumer keeps its unsent messages. A client that merely reads slowly is back before then.
    private static let holdTime = Interval.seconds(1)

    /// How many more messages than it holds the queue may assign to a consumer without a prefetch count.
    static let headroom = QueueSettings().defaultPrefetch

    /// Lets a consumer without a prefetch count hold any number of messages. The limit follows what the client has
    /// received, so the queue never assigns its whole backlog at once.
    func slideLimit() {
        guard let limit = slidingLimit, state == .active else { return }
        let (held, headroom) = (outstanding, Int(DeliverySource.headroom))
        guard held + headroom / 2 > Int(limit) || held + 4 * headroom < Int(limit) else { return }
        slidingLimit = UInt32(clamping: held + headroom)
        if flow == .full { session?.setPrefetch(consumer, window) {} }
    }

    /// Pauses the deliveries of a consumer whose connection is backed up.
    func pause() {
        guard !isPaused, flow == .full, state == .active || state == .attaching, let session, session.canPause else {
            return
        }
        isPaused = true
        pauseCount &+= 1
        session.setPaused(consumer, true)
        channel.connection.narrowed.append(self)
        // A queue with a length limit would drop or refuse the messages that it can no longer assign.
        guard queueArguments.map({ !DeliverySource.isLimited($0) }) ?? false else { return }
        guard outstandingLimit != 1 else { return awaitIdleConsumers(during: pauseCount) }
        flow = .narrow
        // The answer follows the leader's report of all messages that were assigned under the former prefetch.
        session.setPrefetch(consumer, window) { [self, pauseCount] in awaitIdleConsumers(during: pauseCount) }
    }

    /// Returns the unsent messages once the queue has nothing else for its other consumers. Without such consumers
    /// they stay assigned, because a returned message is marked as redelivered.
    private func awaitIdleConsumers(during pause: UInt32) {
        channel.broker.node.schedule(after: DeliverySource.holdTime) { [weak self] in
            guard let self, isStillPaused(pause), let record = channel.topology.queue(queue, vhost: channel.vhost),
                !channel.broker.isOrdered(record)
            else { return }
            channel.broker.counts(of: record) { [self] answer in
                guard isStillPaused(pause) else { return }
                guard let counts = answer.counts, counts.ready == 0, counts.consumers > 1, mayRequeue else {
                    return awaitIdleConsumers(during: pause)
                }
                session?.returnHeld(consumer)
            }
        }
    }

    private func isStillPaused(_ pause: UInt32) -> Bool {
        isPaused && pauseCount == pause && state == .active && session != nil
    }

    /// Gives a delivery back if the connection is backed up and the cluster cannot pause deliveries.
    /// - Returns: whether it did.
    func isTooMuch(_ number: UInt64) -> Bool {
        if flow == .full && session?.canPause == false && outstandingLimit != 1 && mayRequeue { narrow() }
        guard flow == .narrowing else { return false }
        requeue(number...number, .unused)
        return true
    }

    private var queueArguments: TopologyArguments? {
        channel.topology.queue(queue, vhost: channel.vhost).map { channel.topology.effectiveArguments(of: $0) }
    }

    private static func isLimited(_ arguments: TopologyArguments) -> Bool {
        arguments["max-length"] != nil || arguments["max-length-bytes"] != nil
    }

    /// Whether a returned message gets its old place. A queue that is over its length would drop it, and one that
    /// delays returned messages would change their order.
    private var mayRequeue: Bool {
        guard let arguments = queueArguments else { return false }
        let delays = arguments["delayed-retry-type"]
        return !DeliverySource.isLimited(arguments) && delays != .string("all") && delays != .string("returned")
    }

    private func narrow() {
        flow = .narrowing
        session?.setPrefetch(consumer, window) { [self] in
            flow = .narrow
            if channel.connection.isBackedUp { channel.connection.narrowed.append(self) } else { widen() }
        }
    }

    /// Restores the full flow, because the client reads again.
    func widen() {
        guard state == .active || state == .attaching else { return }
        precondition(isPaused || flow == .narrow, "only a consumer that was held back waits for its connection")
        if isPaused { session?.setPaused(consumer, false) }
        isPaused = false
        guard flow == .narrow else { return }
        flow = .full
        session?.setPrefetch(consumer, window) {}
    }
}
