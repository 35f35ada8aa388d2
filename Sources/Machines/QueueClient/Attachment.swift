import Primitives
import QuorumQueue

/// A queue leader's state for one gateway (an event loop that serves clients): incoming batches and outgoing events.
struct Attachment: Sendable {
    enum Phase: Hashable, Sendable {
        /// The gateway has asked to attach. The leader answers once it has applied all entries of earlier terms.
        case waiting
        /// The gateway is attached, and the leader sends it command results and deliveries.
        case streaming
        /// The peer link was reset or a message from the gateway was lost. The gateway must attach again.
        case gone
    }

    let id: GatewayID
    let incarnation: Incarnation
    let epoch: UInt64
    var phase = Phase.waiting
    /// The sequence number that the gateway's next command batch or flow-control message must have.
    var expectedNumber: UInt64 = 1
    /// The ID of the gateway's last command batch that this leader appended to its log in this term; 0 for none.
    var acceptedThrough: UInt64 = 0
    /// The sequence number of the next `LeaderEvents` message to the gateway. It restarts at 1 with each attachment.
    var nextNumber: UInt64 = 1
    /// The sessions that the gateway listed when it asked to attach; empty once the leader has answered.
    var sessions: [ResumedSession]

    /// The answer to the gateway's request to attach, which must be sent before any event.
    var reply: ResumeReply?
    /// The events to send to the gateway in the next flush, such as command results.
    var events: [LeaderEvent] = []
    /// The deliveries that the state machine has produced for this gateway since the last flush.
    var deliveries: [Delivery] = []
    /// Unsent reports of how far each session's commands are applied. Each is sent after its session's deliveries.
    var applied: [(session: UInt64, through: UInt64)] = []
    /// Consumers that the queue has removed. Each removal is reported again after the session's `applied` event,
    /// because a gateway ignores the report until it knows that the consumer's `attach` command was applied.
    var replaced: [(session: UInt64, consumer: UInt32)] = []
    /// Deliveries that wait for a disk read or for send capacity, in order. Bounded by the prefetch limits of the
    /// gateway's consumers.
    var waiting = Ring<Delivery>()
    /// Whether the last flush reached its byte limit with deliveries left, so that another can follow at once.
    var isPostponed = false
    /// The number of deliveries in `waiting` for each session. Used only for lookups, never iterated.
    var waitingSessions: [UInt64: Int] = [:]
    /// The consumers that the gateway has paused, each with its withheld deliveries in order. These are older than the
    /// consumer's deliveries in `waiting`, and do not delay the confirmation of their session's commands.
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

    /// Detaches the gateway and drops its pending output. `acceptedThrough` is kept to recognize resent batches.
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
            if paused[consumer] == nil { paused[consumer] = [] }
        case .flowing:
            let held = paused.removeValue(forKey: consumer)?.filter { $0.lastNumber > change.received } ?? []
            guard !held.isEmpty else { return }
            for delivery in held.reversed() { waiting.prepend(delivery) }
            waitingSessions[change.session, default: 0] += held.count
        case .ended: paused[consumer] = nil
        }
    }

    /// Withholds a delivery and returns true if its consumer is paused.
    @inline(__always)
    mutating func holdIfPaused(_ delivery: Delivery) -> Bool {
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

    /// Answers a gateway's request to attach. For each session, the state machine supplies the last applied command,
    /// and the command results and deliveries that the gateway may have missed.
    mutating func answer(_ term: Term, _ machine: borrowing QueueMachine) {
        guard phase == .waiting else { return }
        phase = .streaming
        var progress: [SessionProgress] = []
        progress.reserveCapacity(sessions.count)
        for session in sessions {
            let id = sessionID(session.number)
            let last = machine.lastApplied(id)
            progress.append(SessionProgress(number: session.number, lastApplied: last))
            guard let last else { continue }
            for (sequence, outcome) in machine.outcomes(of: id, after: session.answered) {
                events.append(.outcome(session: session.number, sequence: sequence, outcome))
            }
            for number in machine.replacedConsumers(of: id, among: session.consumers.map(\.number)) {
                events.append(.consumerGone(session: session.number, consumer: number))
            }
            for consumer in session.consumers {
                let name = ConsumerID(session: id, number: consumer.number)
                deliveries += machine.deliveries(to: name, after: consumer.received)
                guard let status = machine.creditStatus(of: name, received: consumer.received) else { continue }
                events.append(
                    .creditStatus(
                        session: session.number, consumer: consumer.number, skippedThrough: status.skippedThrough,
                        isActive: status.isActive))
            }
            if last > session.answered { applied.append((session.number, last)) }
        }
        reply = ResumeReply(
            epoch: epoch, term: term, acceptedThrough: acceptedThrough, sessions: progress,
            unlisted: unlisted(machine))
        sessions = []
    }

    private func unlisted(_ machine: borrowing QueueMachine) -> [SessionProgress] {
        var unlisted: [SessionProgress] = []
        var index = 0
        for id in machine.sessions(of: id.node) where id.gateway == self.id && id.incarnation == incarnation {
            while index < sessions.count && sessions[index].number < id.number { index += 1 }
            if index < sessions.count && sessions[index].number == id.number { continue }
            unlisted.append(SessionProgress(number: id.number, lastApplied: machine.lastApplied(id)))
        }
        return unlisted
    }
}
