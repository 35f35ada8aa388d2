import Primitives
import QuorumQueue

/// A queue leader's state for one `QueueClient`: incoming batches and outgoing events. Each gateway (an event loop that
/// serves connections) has its own client, which *attaches* to the leader with a handshake.
struct Attachment: Sendable {
    enum Phase: Hashable, Sendable {
        /// The client has sent its handshake. The leader answers once it has applied all entries of earlier terms.
        case waiting
        /// The handshake is complete, and the leader sends command results and deliveries to the client.
        case streaming
        /// The connection between the nodes was reset, or a message was lost. The client must repeat its handshake.
        case gone
    }

    let id: GatewayID
    let incarnation: Incarnation
    let epoch: UInt64
    var phase = Phase.waiting
    /// The sequence number that the client's next command batch or flow-control message must have.
    var expectedNumber: UInt64 = 1
    /// The ID of the client's last command batch that this leader appended to its log in this term; 0 for none.
    var acceptedThrough: UInt64 = 0
    /// The sequence number of the next `LeaderEvents` message to the client. It restarts at 1 with each handshake.
    var nextNumber: UInt64 = 1
    /// The sessions that the client listed in its handshake; empty once the leader has answered.
    var sessions: [ResumedSession]

    /// The answer to the client's handshake, which must be sent before any event.
    var reply: ResumeReply?
    /// The events to send to the client in the next flush, such as command results.
    var events: [LeaderEvent] = []
    /// The deliveries that the state machine has produced for this client since the last flush.
    var deliveries: [Delivery] = []
    /// Unsent confirmations of each session's applied commands. Each waits until its session's deliveries are sent.
    var applied: [(session: UInt64, through: UInt64)] = []
    /// Removed consumers that the leader must report a second time, after confirming their session's commands. The
    /// client ignores the first report if it does not know yet that the consumer was registered.
    var replaced: [(session: UInt64, consumer: UInt32)] = []
    /// Deliveries that wait for a disk read or for send capacity, in order. The consumers' prefetch limits bound them.
    var waiting = Ring<Delivery>()
    /// Whether the last flush stopped at its byte limit. The remaining deliveries can be flushed at once.
    var isPostponed = false
    /// The number of deliveries in `waiting` for each session. Used only for lookups, never iterated.
    var waitingSessions: [UInt64: Int] = [:]
    /// The deliveries withheld from each paused consumer, in order. They are older than that consumer's deliveries in
    /// `waiting`. The leader confirms a session's commands without waiting for withheld deliveries.
    var paused: [ConsumerID: [Delivery]] = [:]

    init(_ request: ResumeRequest) {
        id = request.gateway
        incarnation = request.incarnation
        epoch = request.epoch
        sessions = request.sessions
    }

    var hasOutput: Bool {
        reply != nil || !events.isEmpty || !deliveries.isEmpty || !applied.isEmpty || !replaced.isEmpty
            || !waiting.isEmpty
    }

    func sessionID(_ number: UInt64) -> SessionID {
        SessionID(gateway: id, incarnation: incarnation, number: number)
    }

    /// Detaches the client and drops its pending output. `acceptedThrough` is kept to recognize resent batches.
    mutating func leave() {
        phase = .gone
        sessions = []
        reply = nil
        events = []
        deliveries = []
        applied = []
        replaced = []
        waiting.removeAll()
        isPostponed = false
        waitingSessions = [:]
        paused = [:]
    }

    /// Pauses or resumes a consumer's deliveries, or drops the withheld deliveries of a consumer that is gone.
    mutating func apply(_ change: FlowChange) {
        let consumer = ConsumerID(session: sessionID(change.session), number: change.consumer)
        switch change.state {
        case .paused:
            paused[consumer, default: []].removeAll { $0.lastNumber <= change.received }
        case .flowing:
            let heldDeliveries = paused.removeValue(forKey: consumer)?.filter { $0.lastNumber > change.received } ?? []
            guard !heldDeliveries.isEmpty else { return }
            for delivery in heldDeliveries.reversed() { waiting.prepend(delivery) }
            waitingSessions[change.session, default: 0] += heldDeliveries.count
        case .ended: paused[consumer] = nil
        }
    }

    /// Withholds a delivery and returns true if its consumer is paused.
    @inline(__always)
    mutating func withholdIfPaused(_ delivery: Delivery) -> Bool {
        guard !paused.isEmpty, paused[delivery.consumer]?.append(delivery) != nil else { return false }
        reportHeld(delivery)
        return true
    }

    private mutating func reportHeld(_ delivery: Delivery) {
        let session = delivery.consumer.session.number
        let consumer = delivery.consumer.number
        if case .held(session, consumer, _) = events.last { events.removeLast() }
        events.append(.held(session: session, consumer: consumer, through: delivery.lastNumber))
    }

    /// Answers a queue client's handshake. For each session, the state machine supplies the last applied command,
    /// and the command results and deliveries that the client may have missed.
    mutating func answer(_ term: Term, _ machine: borrowing QueueMachine) {
        guard phase == .waiting else { return }
        invariant(!hasOutput, "nothing is queued for a client before its handshake is answered")
        phase = .streaming
        var progress: [SessionProgress] = []
        progress.reserveCapacity(sessions.count)
        for session in sessions {
            let id = sessionID(session.number)
            let lastApplied = machine.lastApplied(id)
            progress.append(SessionProgress(number: session.number, lastApplied: lastApplied))
            guard let lastApplied else { continue }
            for (sequence, outcome) in machine.outcomes(of: id, after: session.answered) {
                events.append(.outcome(session: session.number, sequence: sequence, outcome))
            }
            for number in machine.replacedConsumers(of: id, among: session.consumers.map(\.number)) {
                events.append(.consumerGone(session: session.number, consumer: number))
            }
            for (consumer, through) in machine.reclaims(in: id) {
                events.append(.reclaimed(session: session.number, consumer: consumer, through: through))
            }
            for consumer in session.consumers {
                let consumerID = ConsumerID(session: id, number: consumer.number)
                for numbers in machine.recalledDeadLetters(from: consumerID, through: consumer.received) {
                    events.append(.recalled(session: session.number, numbers))
                }
                deliveries += machine.deliveries(to: consumerID, after: consumer.received)
                guard let status = machine.creditStatus(of: consumerID, received: consumer.received) else { continue }
                events.append(
                    .creditStatus(
                        session: session.number, consumer: consumer.number, skippedThrough: status.skippedThrough,
                        isActive: status.isActive))
            }
            if lastApplied > session.answered { applied.append((session.number, lastApplied)) }
        }
        reply = ResumeReply(
            epoch: epoch, term: term, acceptedThrough: acceptedThrough, sessions: progress,
            unlisted: unlisted(machine))
        sessions = []
    }

    private func unlisted(_ machine: borrowing QueueMachine) -> [SessionProgress] {
        var unlistedSessions: [SessionProgress] = []
        var index = 0
        for id in machine.sessions(of: id.node) where id.gateway == self.id && id.incarnation == incarnation {
            while index < sessions.count && sessions[index].number < id.number { index += 1 }
            if index < sessions.count && sessions[index].number == id.number { continue }
            unlistedSessions.append(SessionProgress(number: id.number, lastApplied: machine.lastApplied(id)))
        }
        return unlistedSessions
    }
}
