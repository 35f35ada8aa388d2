import Messages
package import Primitives
package import QuorumQueue
import Topology

package enum Settlement: Sendable {
    case settle
    case requeue(ReturnReason)
    /// Requeues the message, which is ready again at the given time.
    case postpone(ReturnReason, until: WallTime)
    /// Requeues the message. The queue's `x-nack-mode` decides whether that counts as a failed delivery.
    case nack
    case discard

    package var removesMessage: Bool {
        switch self {
        case .settle, .discard: true
        case .requeue, .postpone, .nack: false
        }
    }
}

/// An ordered stream of work within a connection. It has one session with each queue that it uses, so its publishes,
/// gets and acknowledgements reach each queue in order.
///
/// The adapter, the channel and its sessions hold strong references to each other, because weak and unowned ones are
/// too slow for the message path. `end` breaks the cycles.
package final class GatewayChannel {
    package let number: UInt16
    /// Unique on this node in this incarnation. Other nodes address the channel by it.
    let serial: UInt64
    package let connection: GatewayConnection
    package let gateway: GatewayLoop
    package let access: Access
    package var adapter: (any AdapterChannel)?
    package private(set) lazy var publisher = Publisher(self)
    package private(set) lazy var subscriptions = SubscriptionTable(self)
    package internal(set) var transaction: Transaction?
    var commit: PendingCommit?
    package var isCommitting: Bool { commit != nil }
    package internal(set) lazy var namedTransactions = NamedTransactions(self)

    var sessions: [GroupID: QueueSession] = [:]
    package var streams: (any ChannelStreams)?
    var streamSessions: [GroupID: StreamSession] = [:]
    /// The messages that `Operations.take` has taken, oldest first.
    private var takenMessages: [(queue: QueueRecord, session: QueueSession, number: UInt64)] = []
    /// The channel's direct reply-to addresses. AMQP 0-9-1 has at most one.
    package var replyNames: [String] = []
    var traced = TracedMessages()
    /// The traffic that is not counted by the publisher or by a current subscription.
    package var unattributedTraffic = MessageTraffic()
    /// Set by the first call of `end`. `hasEnded` is set later if a commit is still in progress.
    private(set) var hasLostClient = false
    package private(set) var hasEnded = false
    /// Counts the queues in which the channel's end has yet to take effect. The reply to a close waits for them.
    package let closing = Countdown()

    init(_ connection: GatewayConnection, number: UInt16) {
        self.number = number
        self.connection = connection
        gateway = connection.gateway
        serial = gateway.nextSerial()
        access = Access(connection)
    }

    /// Returns the channel's session with a queue, and opens it on first use.
    func session(for group: GroupID) -> QueueSession {
        if let existing = sessions[group] { return existing }
        let handle = gateway.queues.handle(for: group)
        let session = handle.open { QueueSession(handle: handle, channel: self, id: $0) }
        sessions[group] = session
        return session
    }

    func confirmsAreDue() {
        if let transaction { transaction.continueCommit() } else { adapter?.confirmsAreDue() }
    }

    /// Calls `done` when the queues have committed everything that the channel has sent them, unless it ends first.
    package func whenCommitted(_ done: @escaping () -> Void) {
        QueueSession.whenCommitted(sessions.values.sorted { $0.id < $1.id }, done)
    }

    /// Returns a refusal if an operation that began at `since` has timed out. Back-pressure on a publish has no time
    /// limit, and a commit times out only when it makes no progress.
    package func timeoutRefusal(since: Instant, now: Instant) -> Refusal? {
        if publisher.pacer.isWaiting && transaction == nil { return nil }
        guard now - max(since, publisher.pacer.lastProgress) > gateway.configuration.operationTimeout else {
            return nil
        }
        return .unavailable("the queue has no leader, or the leader did not respond in time")
    }

    // MARK: Messages taken one by one

    func holdUntilSettled(_ fetched: FetchedMessage, _ envelope: MessageView) {
        takenMessages.append((fetched.queue, fetched.session, fetched.number))
        noteDelivery(
            envelope, from: fetched.queue.name, tag: UInt64(takenMessages.count), redelivered: fetched.redelivered)
    }

    /// Settles all messages that `Operations.take` has taken.
    package func settleHeld(_ settlement: Settlement) {
        guard !takenMessages.isEmpty else { return }
        noteSettlement(tag: 0, multiple: true, settlement)
        for (queue, session, number) in takenMessages {
            switch settlement {
            case .settle:
                unattributedTraffic[queue].acknowledged += 1
                session.settle(0, number...number)
            case .requeue(let reason): session.requeue(0, number...number, reason)
            case .postpone(let reason, let time): session.postpone(0, number...number, reason, until: time)
            case .nack: session.requeue(0, number...number, gateway.nackReason(at: queue))
            case .discard: session.discard(0, number...number)
            }
        }
        takenMessages.removeAll()
    }

    /// Whether the client has consumers in the session, or deliveries from it that it must acknowledge.
    func holdsMessages(of session: QueueSession) -> Bool {
        takenMessages.contains { $0.session === session } || subscriptions.holdsMessages(of: session)
    }

    // MARK: Ending

    /// Requeues the channel's unacknowledged deliveries and releases the adapter. It may be called more than once. A
    /// commit in progress continues, and keeps the deliveries that it settles.
    ///
    /// - Parameter isOrderly: the client or an operator closed the channel, as opposed to an error or a lost socket.
    package func end(isOrderly: Bool = false) {
        guard !hasEnded else { return }
        if !hasLostClient {
            (hasLostClient, adapter, replyNames) = (true, nil, [])
            gateway.usage.leave(Usage(.channels, of: .user(access.user)))
        }
        if commit?.outlivesClient() == true { return releaseAllButCommit(isOrderly: isOrderly) }
        subscriptions.requeueAll(isOrderly: isOrderly)
        // The client was processing these messages, so they count as failed deliveries.
        settleHeld(.requeue(.failed))
        hasEnded = true
        streams?.end()
        let traffic = traffic
        gateway.statistics.endedTraffic[connection.clientProtocol] += traffic
        gateway.recordEndedTraffic(in: access.vhost) { $0.messages += traffic }
        subscriptions.end()
        namedTransactions.end()
        transaction = nil
        streams = nil
        publisher.end()
        let openSessions = sessions.values.sorted { $0.id < $1.id }
        sessions.removeAll()
        for session in openSessions { close(session) }
        for session in streamSessions.values.sorted(by: { $0.id < $1.id }) { session.close() }
        gateway.unregister(self)
        commit?.end()
    }

    private func releaseAllButCommit(isOrderly: Bool) {
        subscriptions.requeueAllButHeld(isOrderly: isOrderly)
        namedTransactions.end()
        for session in sessions.values.sorted(by: { $0.id < $1.id }) { delayReply(until: session.closeGoal, session) }
    }

    private func close(_ session: QueueSession) {
        let goal = session.closeGoal
        session.close()
        delayReply(until: goal, session)
    }

    private func delayReply(until goal: PendingCloses.Goal?, _ session: QueueSession) {
        guard let goal, !connection.output.hasLostSocket, !gateway.planted(.closeConfirmedEarly) else { return }
        let countdowns = [closing, connection.closing]
        for countdown in countdowns { countdown.beginStep() }
        session.handle.whenClosed(goal) { for countdown in countdowns { countdown.endStep() } }
    }

    /// The message counts since the channel was opened.
    var traffic: MessageTraffic {
        var traffic = unattributedTraffic
        traffic.received = publisher.publishedCount
        if publisher.mode == .confirming {
            traffic.receivedToConfirm = publisher.confirms.ledger.next - 1
            traffic.confirmed = publisher.confirms.ledger.confirmedCount
        }
        subscriptions.count(into: &traffic)
        if let streams { traffic += streams.traffic }
        return traffic
    }
}

extension GatewayLoop {
    /// RabbitMQ 4.3 does not count a `basic.nack` towards the delivery limit, so a message that no consumer can handle
    /// is redelivered for ever. In Warren a queue has to ask for that behaviour.
    func nackReason(at queue: QueueRecord) -> ReturnReason {
        effectiveArguments(of: queue)["nack-mode"] == .string("returned") ? .unused : .refused
    }
}
