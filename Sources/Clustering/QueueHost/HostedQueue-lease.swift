import Primitives
import QuorumQueue
import Replication
import Topology

// Auto-delete and expiring queues. The leader tracks the queue's use in `AutoDeletion`, and proposes the deletion to
// the metadata group. A new leader restarts the expiry timer.
extension HostedQueue {
    /// Updates `autoDeletion` when the leader begins to serve or the queue's record or policies change.
    func refreshAutoDeletion() {
        guard replica.isServing, let leadership, let record else { return }
        let isSealing = leadership.autoDeletion?.end == .sealing && !machine.isSealed
        var autoDeletion = AutoDeletion(
            of: record, host.topology.effectiveArguments(of: record), isSealed: machine.isSealed, now: host.now)
        if let formerLease = leadership.autoDeletion { autoDeletion?.continueUse(of: formerLease) }
        // Record the use, so that the expiry timer restarts when it ends.
        if isInUse { autoDeletion?.wasInUse = true }
        leadership.autoDeletion = autoDeletion
        guard isSealing, autoDeletion != nil else { return deleteIfDue() }
        leadership.autoDeletion?.end = .sealing
        setDeletionTimer(at: retryTime)
    }

    /// Whether consumers or a pause keep the queue from expiring. A pause does not prevent an auto-delete.
    private var isInUse: Bool { machine.consumerCount > 0 || machine.pausedUntil != nil }

    /// When to retry if the followers or the metadata group do not answer.
    private var retryTime: Instant { host.now + service.configuration.topologyTimeout }

    /// Updates `autoDeletion` after an entry with these effects has been applied.
    func noteUse(_ effects: [QueueEffect]) {
        guard let leadership else { return }
        if machine.isSealed && leadership.autoDeletion?.end != .deleting { return refreshAutoDeletion() }
        let isDeletionCancelled = effects.contains(.stays)
        if isDeletionCancelled {
            leadership.autoDeletion?.end = .open
            // Flush, because a `queue.declare` may be waiting to learn whether the queue is deleted.
            replica.setNeedsFlush()
        }
        guard let autoDeletion = leadership.autoDeletion else { return }
        let hasConsumers = machine.consumerCount > 0
        let isInUse = isInUse
        leadership.autoDeletion?.wasInUse = isInUse
        if hasConsumers { leadership.autoDeletion?.deadLettersSince = nil }
        if autoDeletion.expiry != nil, isInUse || autoDeletion.wasInUse || effects.contains(where: \.isAnswerToGet) {
            leadership.autoDeletion?.lastUse = host.now
        }
        if autoDeletion.isAutoDelete && !hasConsumers || isDeletionCancelled { deleteIfDue() }
    }

    /// Whether the queue is sealed, or is an auto-delete queue whose last consumer has left. Clients see such a queue
    /// as deleted, although the metadata may not have deleted it yet.
    var isAbandoned: Bool {
        if machine.isSealed { return true }
        guard let autoDeletion = leadership?.autoDeletion, autoDeletion.isAutoDelete else { return false }
        return machine.hasLostLastConsumer
    }

    /// Starts the deletion if it is due, and otherwise schedules the next check.
    private func deleteIfDue() {
        guard let leadership, let autoDeletion = leadership.autoDeletion, autoDeletion.end == .open else { return }
        let now = host.now
        if !isAbandoned {
            guard let expiry = autoDeletion.expiry else { return }
            let end = (isInUse ? now : autoDeletion.lastUse) + expiry
            if end > now { return setDeletionTimer(at: end) }
        }
        if awaitsDeadLetters() { return setDeletionTimer(at: now + AutoDeletion.deadLetterCheckInterval) }
        defer {
            if self.leadership?.autoDeletion?.end != .open { setDeletionTimer(at: retryTime) }
        }
        if !machine.isSealed && !service.planted(.leaseNotSealed) {
            leadership.autoDeletion?.end = .sealing
            return propose { $0.sealUnused() }
        }
        guard let record else { return }
        leadership.autoDeletion?.end = .deleting
        // Nobody declares a server-named queue again, and its client often goes on to declare another.
        host.propose(
            .deleteQueue(vhost: record.vhost, name: record.name, expected: record.id),
            mayDefer: record.isServerNamed)
    }

    /// Whether the deletion must wait for dead letters to be forwarded. Only an auto-delete limits that wait.
    private func awaitsDeadLetters() -> Bool {
        guard !machine.isSealed, machine.unconfirmedDeadLetters > 0 else { return false }
        // Dead letters that may never get a route are deleted with their queue, as parked messages are.
        if machine.hasOnlyUnroutableDeadLetters, let record,
            host.topology.effectiveArguments(of: record)["dead-letter-strategy"] != .string("at-least-once")
        {
            return false
        }
        guard isAbandoned else { return true }
        let since = leadership?.autoDeletion?.deadLettersSince ?? host.now
        leadership?.autoDeletion?.deadLettersSince = since
        return host.now - since < AutoDeletion.deadLetterTimeout
    }

    private func setDeletionTimer(at time: Instant) {
        if let next = leadership?.autoDeletion?.nextCheck, next <= time { return }
        leadership?.autoDeletion?.nextCheck = time
        service.timers.autoDeletions.insert(replica.group, at: time)
    }

    func deletionTimerFired() {
        // Ignore a timer that a later one has superseded.
        guard let due = leadership?.autoDeletion?.nextCheck, due <= host.now else { return }
        leadership?.autoDeletion?.nextCheck = nil
        leadership?.autoDeletion?.end = .open
        if replica.isServing { deleteIfDue() }
        // Flush, because a `queue.declare` may be waiting to learn whether the queue is deleted.
        replica.setNeedsFlush()
    }
}

extension QueueEffect {
    fileprivate var isAnswerToGet: Bool {
        switch self {
        case .outcome(_, _, .got), .outcome(_, _, .getEmpty): true
        default: false
        }
    }
}
