import Primitives
import QueueClient
import QuorumQueue
import StreamLog
import Topology

/// One queue as this event loop uses it: the queue client and those who have sessions there.
final class QueueHandle {
    private static let stallTime = Interval.milliseconds(200)

    let group: GroupID
    let broker: BrokerLoop
    var client: QueueClient
    /// By session number, without those that are closing.
    private var users: [UInt64: any QueueUser] = [:]
    /// Listed in `Flushing.dirtyQueues`.
    var isDirty = false
    /// Listed in `Flushing.heldUp`.
    var isHeldUp = false
    /// Listed in `Flushing.deferring`, since commands of the client's round wait for others.
    var deferredRounds = PerDeferral<UInt64?>(nil)
    /// They have waited long enough.
    var isDeferralOver = false
    /// The client's unanswered bytes as the broker's sum has them.
    private var noted = 0
    /// Messages that the leader is to follow, in order.
    var followed: [FollowedMessage] = []
    /// Publishers that wait until the client is relieved; see `Congestion`.
    var waiters: [Publisher] = []
    /// Connections that are not read until then, whatever becomes of their channels.
    private var heldConnections: [GatewayConnection] = []
    /// When a sweep first saw publishers waiting for this queue.
    private var congestedSince: Instant?
    private(set) var isStalled = false
    /// Who waits for the queue's counts, by request.
    private var countRequests: [UInt64: CountRequest] = [:]

    private struct CountRequest {
        var deadline: Instant
        var answer: (CountsAnswer) -> Void
    }

    /// Commands that must not come later than somebody waits for them.
    private var awaited: [AwaitedCommand] = []

    private struct AwaitedCommand {
        let session: SessionID
        let sequence: UInt64
        let isAwaited: () -> Bool
        let withdrawn: () -> Void
    }

    /// Whether the queue ends with the one node that has it.
    let isTransient: Bool
    /// The first offset, if the queue is a stream.
    private let initialOffset: UInt64?

    init(group: GroupID, broker: BrokerLoop, generation: UInt32) {
        self.group = group
        self.broker = broker
        let record = broker.node.topology.queue(group: group)
        isTransient = record?.isTransient ?? false
        initialOffset = record?.type == .stream ? record?.initialOffset : nil
        client = QueueClient(
            group: group, gateway: broker.gateway, incarnation: broker.node.incarnation, generation: generation)
        client.publishWait.isAdaptive = broker.configuration.queueDefaults.batchesAdaptively
    }

    // MARK: Sessions

    /// Opens a session for the user that `make` returns.
    func open<User: QueueUser>(_ make: (SessionID) -> User) -> User {
        let session = client.openSession(number: broker.nextNumber())
        // The leader's metadata may not have the stream's record yet, and it would take the messages for a queue's.
        if let initialOffset { client.perform(session, .create(initialOffset: initialOffset)) }
        let user = make(session)
        users[session.number] = user
        markDirty()
        return user
    }

    /// Ends a session behind its commands; its user hears nothing more.
    func close(_ session: SessionID) {
        guard users.removeValue(forKey: session.number) != nil else { return }
        client.closeSession(session)
        markDirty()
    }

    /// As `close`, for a client that has gone: see `QueueClient.leaveSession`.
    func leave(_ session: SessionID) {
        guard users.removeValue(forKey: session.number) != nil else { return }
        client.leaveSession(session)
        markDirty()
    }

    /// Makes sure that the next flush looks at this queue.
    @inline(__always)
    func markDirty() {
        if !isDirty { broker.enlist(self) }
    }

    /// Brings the broker's sum of unanswered bytes up to date.
    func noteUnanswered() {
        let bytes = client.unansweredBytes
        guard bytes != noted else { return }
        broker.largeBodies.unanswered += bytes - noted
        noted = bytes
    }

    func forgetWaiter(_ publisher: Publisher) {
        waiters.removeAll { $0 === publisher }
        if waiters.isEmpty { (congestedSince, isStalled) = (nil, false) }
    }

    /// Whether even the messages that were on their way when the queue stalled should have arrived by now.
    var isOverfull: Bool {
        client.unansweredBytes >= 3 * QueueClient.byteLimit || client.unansweredCommands >= 3 * QueueClient.commandLimit
    }

    /// Stops reading a connection until the queue has caught up.
    func hold(_ connection: GatewayConnection) {
        guard heldConnections.last !== connection else { return }
        heldConnections.append(connection)
        connection.holdReading()
    }

    /// Lets the connections of the waiters go on once the queue has been behind for a while.
    func checkWaiters(now: Instant) {
        guard !waiters.isEmpty, !isStalled else { return }
        guard let since = congestedSince else { return congestedSince = now }
        isStalled = now - since >= QueueHandle.stallTime
        for publisher in waiters where isStalled { publisher.updateCongestion() }
    }

    /// To be called when the client may have less unanswered.
    func relieve() {
        guard !waiters.isEmpty || !heldConnections.isEmpty, client.isRelieved || client.isGone else { return }
        while let connection = heldConnections.popLast() {
            connection.heldInput.overdraft = 0
            connection.releaseReading()
        }
        let relieved = waiters
        (waiters, congestedSince, isStalled) = ([], nil, false)
        for publisher in relieved { publisher.unblock(from: self) }
    }

    // MARK: Commands that somebody waits for

    /// Has a command come in time or without effect. The link may be cut before the queue has heard of it; hours later
    /// it would take what others have published since.
    func limit(
        _ sequence: UInt64, of session: SessionID, while isAwaited: @escaping () -> Bool,
        withdrawn: @escaping () -> Void = {}
    ) {
        awaited.append(AwaitedCommand(session: session, sequence: sequence, isAwaited: isAwaited, withdrawn: withdrawn))
    }

    /// To be called before anything is sent.
    func withdrawUnawaited() {
        guard !awaited.isEmpty else { return }
        let open = awaited.filter { !client.isAnswered($0.sequence, of: $0.session) }
        awaited = open.filter { $0.isAwaited() }
        for command in open where !command.isAwaited() {
            client.withdraw(command.sequence, of: command.session)
            command.withdrawn()
        }
    }

    // MARK: Counts

    /// Asks the leader.
    func requestCounts(deadline: Instant, isDemand: Bool = false, _ answer: @escaping (CountsAnswer) -> Void) {
        guard !client.isGone else { return answer(.queueGone) }
        let request = broker.nextNumber()
        countRequests[request] = CountRequest(deadline: deadline, answer: answer)
        client.status(requestID: request, isDemand: isDemand)
        markDirty()
    }

    var hasCountRequests: Bool { !countRequests.isEmpty }

    /// Gives up on counts that did not come in time.
    func expireCounts(now: Instant) {
        for (request, waiting) in countRequests.sorted(by: { $0.key < $1.key }) where waiting.deadline <= now {
            countRequests[request] = nil
            client.cancelStatus(requestID: request)
            waiting.answer(.timeout)
        }
    }

    // MARK: Events

    func handle(_ event: QueueClientEvent) {
        switch event {
        case .applied(let id, let through): users[id.number]?.applied(through: through)
        case .outcome(let id, let sequence, let outcome): users[id.number]?.outcome(outcome, of: sequence)
        case .delivered(let id, let consumer, let firstNumber, let history, let bodies):
            users[id.number]?.delivered(consumer: consumer, firstNumber: firstNumber, history, bodies)
        case .positions(let id, let consumer, let offset): users[id.number]?.locate(consumer, offset: offset)
        case .creditStatus(let id, let consumer, let through, let isActive):
            users[id.number]?.creditStatus(of: consumer, skippedThrough: through, isActive: isActive)
        case .sessionLost(let id, let loss): users.removeValue(forKey: id.number)?.ended(.lost(loss))
        case .consumerGone(let id, let consumer): users[id.number]?.consumerGone(consumer)
        case .status(let request, let ready, let unacknowledged, let consumers):
            countRequests.removeValue(forKey: request)?.answer(
                .counts(QueueCounts(ready: ready, unacknowledged: unacknowledged, consumers: consumers)))
        case .queueGone: gone()
        }
    }

    private func gone() {
        let ended = users.sorted { $0.key < $1.key }
        users.removeAll()
        for (_, user) in ended { user.ended(.queueGone) }
        let asked = countRequests.sorted { $0.key < $1.key }
        countRequests.removeAll()
        for (_, waiting) in asked { waiting.answer(.queueGone) }
        broker.forget(self)
    }
}
