import Primitives
import QueueClient
import QuorumQueue
import Topology

package protocol CreditObserver: AnyObject {
    /// A drain has delivered all its messages and left no credit. `available` counts the ready messages, if known.
    func drained(available: UInt64?)
    /// Reports whether this is the queue's single active consumer. The first call follows the first grant of credit.
    func activityChanged(isActive: Bool)
}

/// Credit-based flow control of a subscription: the client says how many more messages it accepts.
///
/// The client's credit is enforced here, on its node, so it is exact across failovers. The queue is given the same
/// credit in steps, as the highest delivery number that it may assign. Messages therefore wait here only if the client
/// withdraws credit while they are in flight, or while the adapter's ``DeliveryGate`` is closed.
package final class Credit {
    private enum Drain {
        case none
        /// The client wants a drain, and the queue has not been asked yet.
        case requestedByClient
        /// The queue was asked to drain. `serial` identifies the request.
        case sentToQueue(serial: UInt64)
        /// The queue has assigned messages up to this delivery number. With `hasMore`, it stopped only at its limit.
        case answered(through: UInt64, ready: UInt64, hasMore: Bool)

        var ready: UInt64? { if case .answered(_, let ready, _) = self { ready } else { nil } }
    }

    /// How long a message waits for credit, or for the gate, before it is requeued for other consumers.
    private static let creditWaitLimit = Interval.milliseconds(500)
    private static let gateWaitLimit = Interval.seconds(5)

    /// Nil once the subscription has ended, which breaks the reference cycles.
    private var subscription: Subscription?
    package var observer: (any CreditObserver)?
    /// Set by an adapter that cannot always send what the client has credit for.
    package var gate: DeliveryGate?
    /// Whether this is registered with the closed gate, which calls `resume` when it opens.
    var isStalled = false
    /// The deliveries that the client still allows.
    package private(set) var remaining: UInt64 = 0
    /// Whether the subscription is its queue's single active consumer, as last reported to the observer.
    package private(set) var isActive: Bool?

    /// Every delivery up to this number has arrived or was skipped.
    private var receivedThrough: UInt64 = 0
    /// The highest delivery number that the queue may assign.
    private var grantedThrough: UInt64 = 0
    private var waiting = Ring<(number: UInt64, deliveryRecord: DeliveryRecord, message: Bytes)>()
    /// The client's output, which counts the bytes of the waiting messages of all its subscriptions.
    private let output: ConnectionOutput
    /// When the waiting messages last made progress.
    private var waitingSince: Instant?
    private var drain = Drain.none
    private var drainCount: UInt64 = 0
    /// Whether the queue last reported this consumer as its single active consumer.
    private var isActiveInQueue = false
    private var hasQueriedActiveState = false

    init(_ subscription: Subscription) {
        self.subscription = subscription
        output = subscription.output
    }

    /// Whether so many bytes are buffered here that the queue's leader must pause deliveries.
    private(set) var isOverfull = false

    /// The number of messages that a stream may deliver now.
    var allowance: UInt64 { isGateClosed() || !waiting.isEmpty ? 0 : remaining }

    /// Returns whether the gate is closed. If so, `resume` is called when it opens.
    @inline(__always)
    private func isGateClosed() -> Bool {
        guard let gate, !gate.isOpen else { return false }
        gate.resumeWhenOpen(self)
        return true
    }

    // MARK: The client's side

    /// Replaces the client's credit. `drains` asks to use it up now; see ``CreditObserver/drained(available:)``.
    package func grant(_ count: UInt64, drains: Bool = false) {
        remaining = count
        drain = drains ? .requestedByClient : .none
        if drains { subscription?.feed?.drainBegan() }
        if count > 0, subscription?.channel.gateway.planted(.linkCreditIgnored) == true { remaining += 1 }
        resume()
    }

    func resume() {
        while let subscription, remaining > 0, !isGateClosed(), let next = waiting.popFirst() {
            output.waitingForCredit -= next.message.count
            waitingSince = nil
            subscription.passToSubscriber(firstNumber: next.number, next.deliveryRecord, MessageBodies(next.message))
        }
        subscription?.feed?.wake()
        update()
    }

    // MARK: Deliveries

    /// Returns whether a message can be delivered now. If not, it is buffered or requeued.
    @inline(__always)
    func admits(_ number: UInt64, _ deliveryRecord: DeliveryRecord, _ message: UnsafeRawBufferPointer) -> Bool {
        guard remaining == 0 || isGateClosed() else { return true }
        bufferOrRequeue(number, deliveryRecord, message)
        return false
    }

    private func bufferOrRequeue(_ number: UInt64, _ deliveryRecord: DeliveryRecord, _ message: UnsafeRawBufferPointer)
    {
        guard let subscription else { return }
        let limit = subscription.channel.gateway.configuration.backlogLimit
        if output.waitingForCredit >= limit || subscription.channel.gateway.clientBudget.isUnderPressure {
            setOverfull(true)
        }
        // Each subscription of the connection could otherwise add a large message before its pause takes effect.
        guard output.waitingForCredit < 4 * limit || subscription.feed != nil else {
            return subscription.requeue(number...number, .unused)
        }
        waiting.append((number, deliveryRecord, Bytes(copying: message)))
        output.waitingForCredit += message.count
        subscription.channel.connection.wake()
    }

    private func setOverfull(_ isOverfull: Bool) {
        guard isOverfull != self.isOverfull else { return }
        self.isOverfull = isOverfull
        subscription?.updatePause()
    }

    @inline(__always)
    func spend() { remaining -= 1 }

    /// Records that no delivery up to this number is still in flight.
    func noteReceived(through number: UInt64) {
        receivedThrough = max(receivedThrough, number)
        update()
    }

    func noteActivity(_ isActive: Bool) {
        isActiveInQueue = isActive
        guard self.isActive == !isActive else { return }
        self.isActive = isActive
        observer?.activityChanged(isActive: isActive)
    }

    var wantsDrain: Bool { if case .requestedByClient = drain { true } else { false } }

    func streamIsExhausted() {
        if case .requestedByClient = drain, waiting.isEmpty { finishDrain(available: 0) }
    }

    // MARK: The queue's side

    /// Passes the client's credit on to the queue, and continues a drain.
    func update() {
        guard let subscription, subscription.state == .active else { return }
        if case .none = drain {} else if remaining == 0 { return finishDrain(available: drain.ready) }
        guard let session = subscription.session else { return }
        let configuration = subscription.channel.gateway.configuration
        let isGateClosed = isGateClosed()
        if waiting.isEmpty && !isGateClosed { setOverfull(false) }
        var unusedCredit = min(remaining, UInt64(configuration.autoAckWindow))
        unusedCredit -= min(unusedCredit, UInt64(waiting.count))
        let limit = receivedThrough + unusedCredit
        let currentLimit = max(grantedThrough, receivedThrough)
        switch drain {
        case .none:
            // More credit is passed on in steps, so that it does not cost a command for each message.
            guard
                limit < currentLimit
                    || (limit > currentLimit && !isGateClosed && 16 * (limit - currentLimit) >= unusedCredit)
            else { return }
            grantedThrough = limit
            session.setCredit(subscription.consumer, limit: limit)
        case .requestedByClient:
            // Settlements that were not sent to the queue yet would leave deliveries counted in its prefetch limit.
            guard waiting.isEmpty, !isGateClosed, subscription.throttle.flow == .full, !subscription.awaitsSocket else {
                return
            }
            if subscription.channel.gateway.planted(.drainedWithoutQueue) { return finishDrain(available: 0) }
            requestDrain(limit: limit, in: session, consumer: subscription.consumer)
        case .sentToQueue: return
        case .answered(let through, let ready, let hasMore):
            guard receivedThrough >= through && waiting.isEmpty else { return }
            guard hasMore else { return finishDrain(available: ready) }
            drain = .requestedByClient
            return update()
        }
        if !hasQueriedActiveState { queryActiveState(subscription, session) }
    }

    private func requestDrain(limit: UInt64, in session: QueueSession, consumer: UInt32) {
        drainCount += 1
        let serial = drainCount
        // The queue withdraws the credit that it cannot use.
        drain = .sentToQueue(serial: serial)
        grantedThrough = 0
        session.drain(consumer, limit: limit) { [self] through, ready in
            guard case .sentToQueue(serial) = drain else { return }
            drain = .answered(through: through, ready: ready, hasMore: through >= limit && ready > 0)
            update()
        }
    }

    private func finishDrain(available: UInt64?) {
        remaining = 0
        drain = .none
        observer?.drained(available: available)
        update()
    }

    /// The queue reports only changes, so a consumer is inactive unless reported active after its first credit.
    private func queryActiveState(_ subscription: Subscription, _ session: QueueSession) {
        hasQueriedActiveState = true
        guard let queue = subscription.queueRecord,
            subscription.channel.access.topology.effectiveArguments(of: queue)["single-active-consumer"] == .bool(true)
        else { return }
        session.whenCommitted { [self] in
            isActive = isActiveInQueue
            observer?.activityChanged(isActive: isActiveInQueue)
        }
    }

    // MARK: Requeueing

    /// Requeues the messages that have waited too long: for credit that was withdrawn, or for the gate.
    ///
    /// - Returns: whether the next tick is needed.
    func tick(now: Instant) -> Bool {
        guard let subscription, let session = subscription.session, !waiting.isEmpty else {
            waitingSince = nil
            return false
        }
        let since = waitingSince ?? now
        waitingSince = since
        if now - since >= Credit.gateWaitLimit && subscription.mayRequeue {
            // Withdraw the credit first, or the queue would assign the requeued messages to this consumer again.
            grantedThrough = 0
            session.setCredit(subscription.consumer, limit: 0)
            requeueWaiting(keeping: 0)
        } else if now - since >= Credit.creditWaitLimit {
            requeueWaiting(keeping: Int(clamping: remaining))
        }
        update()
        return true
    }

    private func requeueWaiting(keeping count: Int) {
        var excessNumbers: [UInt64] = []
        while waiting.count > count, let last = waiting.popLast() {
            output.waitingForCredit -= last.message.count
            excessNumbers.append(last.number)
        }
        for number in excessNumbers.reversed() { subscription?.requeue(number...number, .unused) }
    }

    /// Requeues the waiting messages of a subscription that ends.
    func end() {
        requeueWaiting(keeping: 0)
        gate?.remove(self)
        subscription = nil
        observer = nil
        gate = nil
    }
}
