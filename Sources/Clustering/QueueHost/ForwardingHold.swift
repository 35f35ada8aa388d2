package import Primitives
import QueueClient
import QuorumQueue
import Replication

/// A leader's pause of the dead letters, shovels and delays that leave its queue, while a backup takes the images of
/// queues that forward to each other. It is not replicated, and ends with the leadership. See <doc:Backups>.
final class ForwardingHold {
    /// The longest wait for the messages that were being forwarded when the hold began.
    static let drainTimeout = Interval.seconds(1)

    let id: UInt64
    let expiry: Instant
    /// The image that was taken under this hold.
    var imageID: UInt64?
    /// The messages that may have been forwarded since the hold was confirmed; nil until then.
    fileprivate(set) var inTransit: MessagesInTransit?
    /// The sessions of which a delivery is withheld. All their later effects wait too, so that they stay in order.
    fileprivate var sessions: Set<SessionID> = []
    fileprivate var withheld: [QueueEffect] = []
    fileprivate var withheldMessageCount = 0

    fileprivate init(id: UInt64, expiry: Instant) {
        self.id = id
        self.expiry = expiry
    }

    /// Returns whether the effect must wait for the end of the hold.
    fileprivate func withhold(_ effect: QueueEffect) -> Bool {
        if case .deliver(let delivery) = effect, delivery.isForForwarding {
            sessions.insert(delivery.consumer.session)
            withheldMessageCount += Int(delivery.count)
            inTransit?.add(delivery)
        }
        guard let session = effect.session, sessions.contains(session) else { return false }
        withheld.append(effect)
        return true
    }
}

extension QueueService {
    /// Holds back the messages that the broker forwards from a queue that this node leads. The hold replaces any
    /// earlier one, and ends with `renewImage` or after `lease`.
    ///
    /// - Returns: The hold's ID, which also identifies the answer in `QueueOutput.images`.
    package func holdForwarding(of group: GroupID, for lease: Interval, now: Instant) -> UInt64 {
        host.advance(to: now)
        let id = host.nextRequestID()
        queues[group]?.replica.wake()
        guard let queue = queues[group], queue.replica.isServing else { return refuseImage(id) }
        queue.endHold()
        let hold = ForwardingHold(id: id, expiry: now + lease)
        queue.leadership?.hold = hold
        timers.holds.insert((group, id), at: now + ForwardingHold.drainTimeout)
        timers.holds.insert((group, id), at: hold.expiry)
        queue.confirmIfDrained(hold)
        return id
    }

    func holdTimerFired(_ id: UInt64, of group: GroupID) {
        // The hold may have been lost before it was confirmed. Otherwise nobody waits for this answer.
        guard let queue = queues[group], let hold = queue.leadership?.hold, hold.id == id else {
            refuseImage(id)
            return
        }
        queue.confirm(hold)
        if hold.expiry <= host.now { queue.endHold() }
    }
}

extension HostedQueue {
    /// Performs those effects of an applied entry that the hold lets through.
    func perform(_ effects: [QueueEffect], under hold: ForwardingHold) {
        leadership?.port.perform(effects.filter { !hold.withhold($0) })
        readMachine { hold.inTransit?.addMoves(of: &$0) }
        confirmIfDrained(hold)
    }

    /// A message that is forwarded after the confirmation may be in two images, so wait for those that are under way.
    fileprivate func confirmIfDrained(_ hold: ForwardingHold) {
        if hold.inTransit == nil, readMachine({ $0.forwardingCount }) <= hold.withheldMessageCount { confirm(hold) }
    }

    fileprivate func confirm(_ hold: ForwardingHold) {
        guard hold.inTransit == nil else { return }
        hold.inTransit = readMachine { MessagesInTransit(of: &$0) }
        service.output.images.append((hold.id, .held(hold.id)))
    }

    /// A handshake brings a client up to date from the machine, so no older effect may reach it afterwards.
    func prepareHold(forHandshakeOf gateway: GatewayID) {
        if let hold = leadership?.hold, hold.sessions.contains(where: { $0.gateway == gateway }) { release(hold) }
    }

    func endHold() {
        if let hold = leadership?.hold { release(hold) }
        leadership?.hold = nil
    }

    private func release(_ hold: ForwardingHold) {
        leadership?.port.perform(hold.withheld)
        (hold.sessions, hold.withheld, hold.withheldMessageCount) = ([], [], 0)
        replica.setNeedsFlush()
    }
}

extension QueueEffect {
    fileprivate var session: SessionID? {
        switch self {
        case .applied(let id, _), .outcome(let id, _, _), .refused(let id, _), .outOfSequence(let id, _),
            .sessionClosed(let id), .recalled(let id, _):
            id
        case .consumerGone(let id), .activity(let id, _), .reclaimed(let id, _): id.session
        case .deliver(let delivery): delivery.consumer.session
        case .stays: nil
        }
    }
}
