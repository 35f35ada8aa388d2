import Messages
package import Primitives
import QueueClient
import QuorumQueue
import Topology

/// A client's consumer of one queue, for any protocol. It tracks the deliveries and applies flow control, so that the
/// adapter only encodes messages. A single get is tracked as a subscription too.
package final class Subscription: QueueConsumer {
    enum State {
        /// The queue has not confirmed the consumer yet.
        case attaching
        case active
        /// The consumer has ended, but its deliveries can still be settled.
        case cancelled
        /// The subscription holds the message of a single get.
        case getting
    }

    /// Empty for a get.
    package let tag: String
    package let tagBytes: Bytes
    package let queue: String
    let channel: GatewayChannel
    let table: SubscriptionTable
    let output: ConnectionOutput
    /// The subscription's index in `SubscriptionTable.slots`, by which unacknowledged deliveries refer to it.
    let slot: UInt32
    var options: SubscriptionOptions
    let isAutoAck: Bool
    let isClassic: Bool
    /// The milliseconds that the client has to acknowledge a delivery; nil for no limit.
    let timeout: UInt64?
    let nackReason: ReturnReason
    /// Nil once the subscription has ended.
    var subscriber: (any Subscriber)?
    /// Nil when the queue or the channel is gone, and for a consumer with a `feed`.
    var session: QueueSession?
    var feed: StreamFeed?
    /// The consumer's number in the session; 0 for a get.
    var consumer: UInt32 = 0
    var state: State
    var throttle = Throttle()
    var withheld = WithheldDeliveries()
    /// Set if the client grants credit instead of setting a prefetch count.
    package private(set) var credit: Credit?
    /// The current limit for a consumer without a prefetch count; nil if the queue's limit applies. See `slideLimit`.
    var slidingLimit: UInt32?
    var onAttached: Operations.Answer<Subscription>?
    private(set) var outstanding = 0
    /// The queue has given the deliveries up to this number to other consumers. Some may not have a tag yet.
    private(set) var reclaimedThrough: UInt64 = 0
    /// How many of those the client has received and not settled.
    private var reclaimedCount = 0
    /// No delivery of this subscription up to this tag is unsettled.
    var settledThrough: UInt64 = 0
    private(set) var deliveredCount: UInt64 = 0
    private var redeliveredCount: UInt64 = 0
    var acknowledgedCount: UInt64 = 0
    var ackRate = ConsumerRate()
    var positionOffset: UInt64?
    /// Auto-acknowledged deliveries that are in the output and not settled.
    private var unsettledAutoAcks: ClosedRange<UInt64>?

    init(
        _ channel: GatewayChannel, slot: UInt32, queue: QueueRecord, _ options: SubscriptionOptions, timeout: UInt64?,
        state: State
    ) {
        self.channel = channel
        table = channel.subscriptions
        output = channel.connection.output
        self.slot = slot
        tag = options.tag
        tagBytes = Bytes(options.tag)
        self.queue = queue.name
        self.options = options
        isAutoAck = options.acknowledgement == .automatic
        isClassic = queue.hasClassicRules
        nackReason = channel.gateway.nackReason(at: queue)
        if queue.declaredType != .quorum && !options.usesCredit { slidingLimit = Subscription.headroom }
        self.timeout = timeout
        self.state = state
        if options.usesCredit { credit = Credit(self) }
    }

    package var hasUnsettled: Bool { outstanding > 0 }

    package var readsLog: Bool { feed != nil }

    /// How many messages the queue may send before they are settled; 0 leaves the limit to the queue.
    var outstandingLimit: UInt32 {
        if isAutoAck { return channel.gateway.configuration.autoAckWindow }
        if options.usesCredit { return UInt32(Int32.max) }
        return options.prefetch != 0 ? options.prefetch : slidingLimit ?? 0
    }

    // MARK: Delivering

    /// Reports that the queue has accepted the consumer.
    func activate() {
        state = .active
        onAttached.take()?(.success(self))
    }

    func deliver(firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies) {
        if state == .attaching { activate() }
        passToSubscriber(firstNumber: firstNumber, deliveryRecord, bodies)
        credit?.noteReceived(through: firstNumber + UInt64(bodies.endIndex) - 1)
    }

    func passToSubscriber(firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies) {
        guard state == .active, let subscriber else {
            for number in firstNumber..<firstNumber + UInt64(bodies.endIndex) { requeue(number...number, .unused) }
            return
        }
        // RabbitMQ's classic queues add no delivery count headers. AMQP 1.0 keeps them: JMS derives `JMSRedelivered`.
        let hidesCounts = (isClassic && !options.readsAMQP10) || options.link != 0
        bodies.bytes.withUnsafeBytes { bytes in
            var run = DeliveryRun(
                self, firstNumber: firstNumber, hidesCounts ? deliveryRecord.uncounted : deliveryRecord, bodies,
                bytes: bytes)
            subscriber.deliver(&run)
        }
        output.didWrite()
        if output.isBackedUp { pauseAfterDelivery() }
        if options.prefetch == 0 && !isAutoAck { slideLimit() }
    }

    /// Returns whether flow control lets a message go to the client now. If not, it was requeued or is kept for later.
    @inline(__always)
    func admits(_ number: UInt64, _ deliveryRecord: DeliveryRecord, _ message: UnsafeRawBufferPointer) -> Bool {
        if output.bytes.count >= ConnectionOutput.spillSize { output.spill() }
        if (output.isBackedUp || throttle.flow != .full) && requeuesExcess(number) { return false }
        guard options.usesCredit else { return number > reclaimedThrough }
        return credit?.admits(number, deliveryRecord, message) == true
    }

    /// Records a delivery to a consumer, and returns its tag.
    @inline(__always)
    func record(_ number: UInt64, _ envelope: MessageView, isRedelivered: Bool) -> UInt64 {
        let tag = track(number)
        deliveredCount &+= 1
        if options.usesCredit { credit?.spend() }
        if isRedelivered { redeliveredCount &+= 1 }
        if envelope.hasHeaders || channel.gateway.tracing.isFirehoseOn {
            channel.noteDelivery(envelope, from: queue, tag: isAutoAck ? nil : tag, redelivered: isRedelivered)
        }
        return tag
    }

    /// Assigns the next delivery tag to the queue's delivery `number`.
    @inline(__always)
    func track(_ number: UInt64) -> UInt64 {
        guard isAutoAck else {
            outstanding += 1
            let tag = table.unacked.append(source: slot, number: number, time: channel.gateway.deliveryTime)
            if number <= reclaimedThrough { table.revoked.insert(CollectionOfOne(tag)) }
            return tag
        }
        if let unsettledRange = unsettledAutoAcks, unsettledRange.upperBound + 1 == number {
            unsettledAutoAcks = unsettledRange.lowerBound...number
        } else {
            settleAutoAcked()
            unsettledAutoAcks = number...number
            throttle.unreadSince = channel.gateway.deliveryTime
            output.autoAcks.append(self)
        }
        return table.unacked.skip()
    }

    /// Settles the auto-acknowledged deliveries, which the socket has accepted. Once the socket is gone they stay
    /// unsettled, and the end of the channel requeues them.
    func settleAutoAcked() {
        guard let numbers = unsettledAutoAcks, !output.hasLostSocket else { return }
        unsettledAutoAcks = nil
        session?.settle(consumer, numbers)
        if state == .getting { table.free(self) }
    }

    /// Whether auto-acknowledged deliveries are in the output and not settled.
    var awaitsSocket: Bool { unsettledAutoAcks != nil }

    /// Whether deliveries that the client does not read keep a work queue from serving its other consumers.
    var blocksQueue: Bool { awaitsSocket && timeout != nil && session?.handle.workQueue?.mayBlockConsumers == true }

    /// Requeues auto-acknowledged deliveries that the socket has not accepted in time. Returns whether it did.
    func expireAutoAcked() -> Bool {
        guard let numbers = unsettledAutoAcks, let timeout,
            UInt64(channel.gateway.deliveryTime &- throttle.unreadSince) * GatewayLoop.deliveryTimeUnit >= timeout
        else { return false }
        unsettledAutoAcks = nil
        requeue(numbers, .unused)
        return true
    }

    // MARK: Settling

    func apply(_ settlement: Settlement, to numbers: ClosedRange<UInt64>) {
        invariant(numbers.count <= outstanding, "a delivery is settled once, at the subscription that received it")
        outstanding -= numbers.count
        switch settlement {
        case .settle:
            acknowledgedCount &+= UInt64(numbers.count)
            session?.settle(consumer, numbers)
        case .requeue(let reason): requeue(numbers, reason)
        case .postpone(let reason, let time): session?.postpone(consumer, numbers, reason, until: time)
        case .nack: requeue(numbers, nackReason)
        case .discard: session?.discard(consumer, numbers)
        }
        if numbers.lowerBound <= reclaimedThrough {
            noteReclaimed(
                through: reclaimedThrough, held: reclaimedCount - numbers.clamped(to: 1...reclaimedThrough).count)
        }
        if let feed { feed.wake() }
        if outstanding == 0 && (state == .cancelled || state == .getting) { table.free(self) }
    }

    /// Tells the queue how much of the prefetch limit the reclaimed deliveries still take.
    @inline(never)
    func noteReclaimed(through last: UInt64, held count: Int) {
        (reclaimedThrough, reclaimedCount) = (last, count)
        if consumer != 0 { session?.holdsReclaimed(consumer, through: last, count: UInt32(clamping: count)) }
    }

    func requeue(_ numbers: ClosedRange<UInt64>, _ reason: ReturnReason) { session?.requeue(consumer, numbers, reason) }

    /// Calls `done` when the queue has committed the settlements so far, unless the channel ends first.
    package func whenSettled(_ done: @escaping () -> Void) {
        if let session { session.whenCommitted(done) } else { done() }
    }

    package func setPrefetch(_ count: UInt32) {
        guard !isAutoAck && state != .getting else { return }
        options.prefetch = count
        if slidingLimit != nil { slidingLimit = UInt32(clamping: outstanding + Int(Subscription.headroom)) }
        updateWindow()
    }

    /// Tells the queue the current window, unless the subscription is throttled.
    func updateWindow() {
        if let feed { return feed.wake() }
        if throttle.flow == .full && state != .cancelled { session?.setPrefetch(consumer, window) {} }
    }

    func creditStatus(skippedThrough: UInt64, isActive: Bool) {
        credit?.noteActivity(isActive)
        credit?.noteReceived(through: skippedThrough)
    }

    // MARK: Ending

    func endedByQueue() {
        if session?.handle.client.isGone == false { table.noteReplaced(self) }
        session = nil
        unsettledAutoAcks = nil
        table.endedByQueue(self)
    }

    // MARK: Management

    func count(into traffic: inout MessageTraffic) {
        var deliveries = DeliveryTraffic()
        if isAutoAck { deliveries.toAutoAckConsumers = deliveredCount } else { deliveries.toConsumers = deliveredCount }
        deliveries.redelivered = redeliveredCount
        deliveries.acknowledged = acknowledgedCount
        traffic[feed?.isStream == true ? .stream : isClassic ? .classic : .quorum] += deliveries
    }

    var snapshot: ConsumerSnapshot {
        var snapshot = ConsumerSnapshot(
            client: channel.connection.identity, channel: channel.number, tag: tag, queue: queue)
        snapshot.ackRequired = !isAutoAck
        snapshot.isExclusive = options.isExclusive
        snapshot.prefetch = options.prefetch
        snapshot.arguments = options.arguments
        snapshot.timeout = timeout
        snapshot.unacknowledged = outstanding
        snapshot.ackRate = ackRate
        snapshot.isBlocked = isClassic && options.prefetch != 0 && outstanding >= options.prefetch
        snapshot.stream = feed?.snapshot(consumed: deliveredCount)
        if feed == nil { snapshot.id = session?.name(of: consumer) }
        if feed == nil && queueRecord?.arguments["x-single-active-consumer"] == .bool(true) {
            snapshot.candidate = snapshot.id
        }
        return snapshot
    }

    var queueRecord: QueueRecord? { channel.access.topology.queue(queue, vhost: channel.access.vhost) }
}
