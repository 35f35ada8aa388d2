import Logging
import Primitives
package import QuorumQueue
import StreamLog
import Topology

/// Settled deliveries of one subscription with consecutive numbers.
struct AcknowledgedRun {
    var slot: UInt32
    var numbers: ClosedRange<UInt64>
}

/// The subscriptions of one channel and their unsettled deliveries, which share one sequence of delivery tags.
package final class SubscriptionTable {
    private static let cancelTimeout = Interval.seconds(1)

    /// The channel owns the table, and everything that holds the table also holds the channel.
    unowned(unsafe) let channel: GatewayChannel
    private let gateway: GatewayLoop
    var unacked = UnackedRing()
    var revoked = RevokedDeliveries()
    /// The subscriptions that are active or have unsettled deliveries. A subscription's index here is its slot.
    private(set) var slots: [Subscription?] = []
    private var freeSlots: [UInt32] = []
    private var byTag: [String: Subscription] = [:]
    /// Scratch memory, kept so that an acknowledgement allocates nothing.
    private var runs: [AcknowledgedRun] = []
    /// Cancellations that wait for their queue's leader, by slot.
    private var cancellations: [UInt32: (deadline: Instant, done: () -> Void)] = [:]

    init(_ channel: GatewayChannel) {
        self.channel = channel
        gateway = channel.gateway
    }

    package subscript(tag: String) -> Subscription? { byTag[tag] }

    /// Nil for the slot of a delivery that has timed out.
    @inline(__always)
    subscript(slot slot: UInt32) -> Subscription? { Int(slot) < slots.count ? slots[Int(slot)] : nil }

    /// The subscriptions that have not ended, in a fixed order.
    package var consumers: [Subscription] { byTag.values.sorted { $0.slot < $1.slot } }
    var consumerCount: Int { byTag.count }

    // MARK: Subscribing

    /// - Parameter ifGone: called instead of `answer` if the queue turns out to be deleted.
    func subscribe(
        to queue: QueueRecord, _ requestedOptions: SubscriptionOptions, for subscriber: any Subscriber,
        _ answer: @escaping Operations.Answer<Subscription>, ifGone: @escaping () -> Void
    ) throws(Refusal) {
        let options = try withUniqueTag(requestedOptions)
        let priority: Int32 = try options.number("x-priority") ?? 0
        if options.isExclusive, queue.hasClassicRules, queue.declaredType == .classic,
            topology.effectiveArguments(of: queue)["single-active-consumer"] == .bool(true)
        {
            throw exclusiveUseRefusal(of: queue.name)
        }
        let subscription = try register(queue, options, for: subscriber, answer)
        var consumer = ConsumerOptions(
            prefetch: subscription.outstandingLimit, autoAck: subscription.isAutoAck, exclusive: options.isExclusive,
            priority: priority, tag: options.tag)
        consumer.link = options.link
        consumer.usesCredit = options.usesCredit
        let session = channel.session(for: queue.group)
        subscription.session = session
        subscription.consumer = session.attach(subscription, consumer) { [self, channel] result in
            if case .done = result { return finishAttaching(subscription) }
            if !channel.hasEnded {
                subscription.onAttached = nil
                subscription.session = nil
                remove(subscription)
                free(subscription)
            }
            let resource = TopologyResource.queue(queue.name, vhost: channel.access.vhost)
            switch result {
            case .outcome(.consumerRefused(.exclusive)): answer(.failure(exclusiveUseRefusal(of: queue.name)))
            case .outcome(.consumerRefused): answer(.failure(.conflict("\(resource) accepts no more consumers")))
            case .done, .outcome, .queueGone: ifGone()
            }
        }
        if subscription.output.isBackedUp { subscription.pause() }
    }

    /// Subscribes to a stream through a cursor. The subscription closes the cursor when it ends.
    func subscribe(
        to cursor: StreamCursor, _ filter: StreamFilter?, _ options: SubscriptionOptions,
        for subscriber: any Subscriber, _ answer: @escaping Operations.Answer<Subscription>
    ) {
        do throws(Refusal) {
            let subscription = try register(cursor.queue, try withUniqueTag(options), for: subscriber, answer)
            subscription.feed = StreamFeed(cursor, filter: filter, for: subscription)
            finishAttaching(subscription)
        } catch {
            cursor.close()
            answer(.failure(error))
        }
    }

    /// Generates a consumer tag if the options have none, and refuses a tag that is in use.
    private func withUniqueTag(_ requestedOptions: SubscriptionOptions) throws(Refusal) -> SubscriptionOptions {
        var options = requestedOptions
        if options.tag.isEmpty { options.tag = gateway.uniqueName("amq.ctag-") }
        guard byTag[options.tag] == nil else { throw .notAllowed("attempt to reuse consumer tag '\(options.tag)'") }
        return options
    }

    private func register(
        _ queue: QueueRecord, _ options: SubscriptionOptions, for subscriber: any Subscriber,
        _ answer: @escaping Operations.Answer<Subscription>
    ) throws(Refusal) -> Subscription {
        if let limit = gateway.configuration.consumersPerChannel, byTag.count >= limit {
            throw .notAllowed("reached maximum (\(limit)) of consumers per channel")
        }
        let subscription = add(
            queue, options, consumerArgumentTimeout: try options.number("x-consumer-timeout"), state: .attaching)
        subscription.subscriber = subscriber
        subscription.onAttached = answer
        byTag[options.tag] = subscription
        return subscription
    }

    var topology: Topology { gateway.node.topology }

    private func exclusiveUseRefusal(of queue: String) -> Refusal {
        .forbidden("queue '\(queue)' in vhost '\(channel.access.vhost)' in exclusive use")
    }

    private func finishAttaching(_ subscription: Subscription) {
        channel.announce("consumer.created", subscription.snapshot)
        if subscription.state == .attaching { subscription.activate() }
        // The permission may have been revoked while the queue's answer was in flight.
        cancelIfForbidden(subscription)
    }

    /// Tracks the message of a single get, and returns its delivery tag.
    package func track(_ fetched: FetchedMessage, isAutoAck: Bool) -> UInt64 {
        let options = SubscriptionOptions(tag: "", acknowledgement: isAutoAck ? .automatic : .individual)
        let subscription = add(fetched.queue, options, consumerArgumentTimeout: nil, state: .getting)
        subscription.session = fetched.session
        return subscription.track(fetched.number)
    }

    /// Returns a delivery tag for a message that is not from a queue and needs no settlement.
    package func skipTag() -> UInt64 { unacked.skip() }

    private func add(
        _ queue: QueueRecord, _ options: SubscriptionOptions, consumerArgumentTimeout: UInt64?,
        state: Subscription.State
    ) -> Subscription {
        let slot = freeSlots.popLast() ?? UInt32(slots.count)
        if Int(slot) == slots.count { slots.append(nil) }
        let timeout = consumerArgumentTimeout ?? acknowledgementTimeout(of: queue)
        if state == .attaching { gateway.declarer.reportIgnoredSettings(of: queue) }
        let subscription = Subscription(
            channel, slot: slot, queue: queue, options, timeout: timeout == 0 ? nil : timeout, state: state)
        invariant(slots[Int(slot)] == nil, "a slot is reused only after it was freed")
        slots[Int(slot)] = subscription
        return subscription
    }

    /// The timeout of the queue or its policy, in milliseconds; 0 for none.
    private func acknowledgementTimeout(of queue: QueueRecord) -> UInt64 {
        if topology.maySet("x-consumer-timeout", of: queue),
            case .int(let milliseconds)? = topology.effectiveArguments(of: queue)["consumer-timeout"], milliseconds >= 0
        {
            return UInt64(milliseconds)
        }
        guard topology.followsConsumerTimeout(queue) else { return 0 }
        return gateway.configuration.consumerTimeout.nanoseconds / 1_000_000
    }

    /// Frees the slot of an ended subscription that has no unsettled deliveries.
    func free(_ subscription: Subscription) {
        guard self[slot: subscription.slot] === subscription else { return }
        invariant(subscription.outstanding == 0, "no unsettled delivery refers to a freed slot")
        slots[Int(subscription.slot)] = nil
        subscription.count(into: &channel.unattributedTraffic)
        freeSlots.append(subscription.slot)
    }

    // MARK: Settling

    package var nextTag: UInt64 { unacked.next }

    package func hasUnsettled(in tags: ClosedRange<UInt64>) -> Bool { unacked.hasOutstanding(in: tags) }

    /// Returns the subscription of an unsettled delivery, unless that has timed out.
    package func subscription(ofDelivery tag: UInt64) -> Subscription? {
        unacked.source(of: tag).flatMap { self[slot: $0] }
    }

    /// Settles the delivery `tag`. With `multiple`, it settles all of the channel's deliveries up to it, or all for 0.
    package func settle(tag: UInt64, multiple: Bool, _ settlement: Settlement) throws(Refusal) {
        invariant(runs.isEmpty, "the runs of an earlier settlement have been applied")
        // The runs are collected first, because applying one may change the ring.
        let isKnown = unacked.take(tag: tag, multiple: multiple, isHeld: channel.transaction != nil) { slot, numbers in
            runs.append(AcknowledgedRun(slot: slot, numbers: numbers))
        }
        guard isKnown else { throw .invalid("unknown delivery tag \(tag)") }
        channel.noteSettlement(tag: tag, multiple: multiple, settlement)
        applyToRuns(settlement)
    }

    /// Settles the deliveries in a range of tags that are not settled yet.
    ///
    /// - Parameters:
    ///   - subscription: limits the settlement to its deliveries.
    ///   - annotations: are added to the messages first.
    package func settle(
        tags: ClosedRange<UInt64>, of subscription: Subscription? = nil, _ settlement: Settlement,
        annotations: [Annotation] = []
    ) {
        if !settlement.removesMessage { revokeClaimed(in: tags, of: subscription) }
        unacked.take(tags: tags, of: subscription?.slot, isHeld: channel.transaction != nil) { slot, numbers in
            runs.append(AcknowledgedRun(slot: slot, numbers: numbers))
        }
        channel.noteSettlement(settlement) { tags.contains($0) && unacked.source(of: $0) == nil }
        for run in runs where !annotations.isEmpty {
            if channel.transaction?.annotations.append((run, annotations)) == nil { annotate(run, annotations) }
        }
        applyToRuns(settlement)
    }

    /// Settles the delivery `tag` as its subscription's acknowledgement mode prescribes.
    ///
    /// - Returns: the subscription, or nil if the delivery had already timed out.
    @discardableResult
    package func settle(delivery tag: UInt64, _ settlement: Settlement) throws(Refusal) -> Subscription? {
        let subscription = subscription(ofDelivery: tag)
        guard let subscription, subscription.options.acknowledgement == .cumulative else {
            if !settlement.removesMessage { revokeClaimed(in: tag...tag, of: nil) }
            try settle(tag: tag, multiple: false, settlement)
            return subscription
        }
        let scope = gateway.planted(.ackAcrossSubscriptions) ? nil : subscription
        settle(tags: min(subscription.settledThrough + 1, tag)...tag, of: scope, settlement)
        subscription.settledThrough = max(subscription.settledThrough, tag)
        return subscription
    }

    @inline(__always)
    private func applyToRuns(_ settlement: Settlement) {
        var settledRuns: [AcknowledgedRun] = []
        swap(&settledRuns, &runs)
        if let transaction = channel.transaction {
            transaction.add(settledRuns, settlement)
        } else {
            for run in settledRuns { apply(settlement, to: run) }
        }
        settledRuns.removeAll(keepingCapacity: true)
        swap(&settledRuns, &runs)
    }

    @inline(__always)
    func apply(_ settlement: Settlement, to run: AcknowledgedRun) {
        self[slot: run.slot]?.apply(settlement, to: run.numbers)
    }

    func annotate(_ run: AcknowledgedRun, _ annotations: [Annotation]) {
        guard let subscription = self[slot: run.slot] else { return }
        subscription.session?.annotate(subscription.consumer, run.numbers, annotations)
    }

    /// Requeues all unsettled deliveries immediately, also in transaction mode.
    package func recover() {
        let all = takeAll()
        channel.noteRecovery()
        for run in all { apply(.requeue(.unused), to: run) }
    }

    func takeAll() -> [AcknowledgedRun] {
        var all: [AcknowledgedRun] = []
        unacked.takeAll { all.append(AcknowledgedRun(slot: $0, numbers: $1)) }
        return all
    }

    /// Makes the deliveries that a rolled-back transaction had settled unsettled again.
    func restoreHeld() {
        unacked.restoreHeld()
        for subscription in slots { subscription?.settledThrough = 0 }
    }

    func dropHeld() { unacked.dropHeld() }

    // MARK: Cancelling

    /// Ends a subscription at the client's request. Its deliveries can still be settled.
    ///
    /// If the queue has a leader, the subscription first gets the messages that the channel published earlier.
    ///
    /// - Parameter done: called when no more deliveries follow, unless the channel ends first.
    package func cancel(_ subscription: Subscription, _ done: @escaping () -> Void) {
        guard subscription.state == .active, let session = subscription.session, session.hasLeader else {
            stop(subscription)
            return done()
        }
        let slot = subscription.slot
        var isPending = true
        let finish = { [self] in
            guard isPending && !subscription.channel.hasEnded else { return }
            isPending = false
            cancellations[slot] = nil
            if subscription.state == .active { stop(subscription) }
            done()
        }
        cancellations[slot] = (gateway.now + SubscriptionTable.cancelTimeout, finish)
        channel.connection.wake()
        session.detach(subscription.consumer, finish)
    }

    func stop(_ subscription: Subscription) {
        invariant(subscription.state != .getting, "a get has no consumer to detach")
        remove(subscription)
        channel.announce("consumer.deleted", subscription.snapshot)
        subscription.settleAutoAcked()
        subscription.requeueWithheld()
        subscription.session?.detach(subscription.consumer) {}
        if subscription.outstanding == 0 { free(subscription) }
    }

    private func remove(_ subscription: Subscription) {
        if byTag[subscription.tag] === subscription { byTag[subscription.tag] = nil }
        subscription.state = .cancelled
        subscription.subscriber = nil
        subscription.feed?.close()
        subscription.credit?.end()
    }

    func stop(_ subscription: Subscription, because reason: SubscriptionEnd) {
        let subscriber = subscription.subscriber
        stop(subscription)
        subscriber?.subscriptionEnded(subscription, reason)
    }

    /// Ends the subscriptions to queues that the user may no longer read.
    func cancelForbidden() {
        for subscription in consumers { cancelIfForbidden(subscription) }
    }

    private func cancelIfForbidden(_ subscription: Subscription) {
        guard subscription.state == .active, channel.access.isRevoked(.read, queue: subscription.queue) else { return }
        stop(subscription, because: .permissionRevoked)
    }

    func endedByQueue(_ subscription: Subscription) {
        guard !channel.hasEnded else { return }
        let subscriber = subscription.state == .active ? subscription.subscriber : nil
        let onAttached = subscription.onAttached.take()
        if byTag[subscription.tag] === subscription { channel.announce("consumer.deleted", subscription.snapshot) }
        remove(subscription)
        if subscription.outstanding == 0 { free(subscription) }
        subscriber?.subscriptionEnded(subscription, .endedByQueue)
        // An exclusive consumer replaced this one before the client learned that it had subscribed.
        onAttached?(.failure(exclusiveUseRefusal(of: subscription.queue)))
    }

    // MARK: Time

    /// Enforces the time limits and samples the consumers' rates. Returns whether the next tick is needed.
    func tick(now: Instant) -> Bool {
        expireDeliveries()
        var isActive = unacked.count > 0 || !cancellations.isEmpty
        for case let subscription? in slots {
            if subscription.blocksQueue {
                isActive = true
                if subscription.expireAutoAcked() { timedOut(subscription) }
                guard !channel.hasEnded else { return false }
            }
            subscription.requeueWithheld(now: now)
            subscription.ackRate.sample(
                at: now, delivered: subscription.deliveredCount, acknowledged: subscription.acknowledgedCount,
                held: subscription.outstanding)
            if subscription.credit?.tick(now: now) == true { isActive = true }
            if !subscription.withheld.isEmpty || subscription.ackRate.rate > 0 { isActive = true }
        }
        for (_, pending) in cancellations.sorted(by: { $0.key < $1.key }) where now > pending.deadline {
            pending.done()
        }
        return isActive
    }

    /// Requeues deliveries that were not acknowledged in time, and ends their subscriptions.
    private func expireDeliveries() {
        guard unacked.count > 0, let shortestTimeout = slots.lazy.compactMap({ $0?.timeout }).min() else { return }
        var overdueRuns: [AcknowledgedRun] = []
        unacked.expire(
            now: gateway.deliveryTime, least: UInt32(clamping: shortestTimeout / GatewayLoop.deliveryTimeUnit)
        ) {
            [slots] slot, age in
            guard let timeout = slots[Int(slot)]?.timeout else { return false }
            return UInt64(age) * GatewayLoop.deliveryTimeUnit >= timeout
        } _: { slot, number in
            if let last = overdueRuns.last, last.slot == slot, last.numbers.upperBound + 1 == number {
                overdueRuns[overdueRuns.count - 1].numbers = last.numbers.lowerBound...number
            } else {
                overdueRuns.append(AcknowledgedRun(slot: slot, numbers: number...number))
            }
        }
        if !overdueRuns.isEmpty { revoked.insert(unacked.tags(of: UnackedRing.expired)) }
        let timedOutSubscriptions = Set(overdueRuns.map(\.slot)).sorted().compactMap { self[slot: $0] }
        for run in overdueRuns { apply(.requeue(.unused), to: run) }
        for subscription in timedOutSubscriptions where !channel.hasEnded { timedOut(subscription) }
    }

    private func timedOut(_ subscription: Subscription) {
        let timeout = subscription.timeout ?? 0
        gateway.logger.warning(
            "a delivery was not acknowledged in time",
            metadata: [
                "connection": "\(channel.connection.endpoints.name)", "channel": "\(channel.number)",
                "queue": "\(subscription.queue)", "consumer": "\(subscription.tag)", "timeout": "\(timeout) ms",
            ])
        if subscription.state == .active && subscription.options.supportsCancellation {
            return stop(subscription, because: .timedOut)
        }
        channel.adapter?.fail(
            .invalid(
                "delivery acknowledgement on channel \(channel.number) timed out. Timeout value used: \(timeout) ms. "
                    + "This timeout value can be configured, see consumers doc guide to learn more"))
    }

    // MARK: The end of the channel

    /// Drops all subscriptions, and with them the reference cycles through the channel.
    func end() {
        invariant(unacked.heldTags.isEmpty, "an uncommitted transaction's deliveries have been requeued")
        for subscription in consumers { channel.announce("consumer.deleted", subscription.snapshot) }
        for case let subscription? in slots {
            remove(subscription)
            subscription.session = nil
            subscription.onAttached = nil
        }
        slots = []
        freeSlots = []
        cancellations = [:]
        unacked = UnackedRing()
    }

    func holdsMessages(of session: QueueSession) -> Bool {
        slots.contains { $0.map { $0.session === session && ($0.state != .getting || $0.outstanding > 0) } ?? false }
    }

    func count(into traffic: inout MessageTraffic) {
        for subscription in slots { subscription?.count(into: &traffic) }
    }
}
