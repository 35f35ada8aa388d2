import Primitives
import QuorumQueue
import Replication
import Topology

// Auto-delete and expiring queues. The leader tracks the queue's use in a `QueueLease`, and proposes the deletion to
// the metadata group. A new leader restarts the expiry timer.
extension HostedQueue {
    /// Updates the lease when the leader begins to serve or the queue's record or policies change.
    func renewLease() {
        guard replica.isServing, let leadership, let record else { return }
        let isSealing = leadership.lease?.end == .sealing && !machine.isSealed
        var lease = QueueLease(
            of: record, host.topology.effectiveArguments(of: record), isSealed: machine.isSealed, now: host.now)
        if let former = leadership.lease { lease?.continueUse(of: former) }
        // Record the use, so that the expiry timer restarts when it ends.
        if isInUse { lease?.wasInUse = true }
        leadership.lease = lease
        guard isSealing, lease != nil else { return considerDeletion() }
        leadership.lease?.end = .sealing
        setLeaseTimer(at: retryTime)
    }

    /// Whether consumers or a pause keep the queue from expiring. A pause does not prevent an auto-delete.
    private var isInUse: Bool { machine.consumerCount > 0 || machine.pausedUntil != nil }

    /// When to retry if the followers or the metadata group do not answer.
    private var retryTime: Instant { host.now + service.configuration.topologyTimeout }

    /// Updates the lease after an entry with these effects has been applied.
    func noteUse(_ effects: [QueueEffect]) {
        guard let leadership else { return }
        if machine.isSealed && leadership.lease?.end != .deleting { return renewLease() }
        let stays = effects.contains(.stays)
        if stays {
            leadership.lease?.end = .open
            // Flush, because a `queue.declare` may be waiting to learn whether the queue is deleted.
            replica.setNeedsFlush()
        }
        guard let lease = leadership.lease else { return }
        let hasConsumers = machine.consumerCount > 0
        let isInUse = isInUse
        leadership.lease?.wasInUse = isInUse
        if hasConsumers { leadership.lease?.deadLettersSince = nil }
        if lease.expiry != nil, isInUse || lease.wasInUse || effects.contains(where: \.isAnswerToGet) {
            leadership.lease?.lastUse = host.now
        }
        if lease.isAutoDelete && !hasConsumers || stays { considerDeletion() }
    }

    /// Whether the queue is sealed, or is an auto-delete queue whose last consumer has left. Clients see such a queue
    /// as deleted, although the metadata may not have deleted it yet.
    var isAbandoned: Bool {
        if machine.isSealed { return true }
        guard let lease = leadership?.lease, lease.isAutoDelete else { return false }
        return machine.attachments > 0 && machine.consumerCount == 0
    }

    /// Starts the deletion if it is due, and otherwise schedules the next check.
    private func considerDeletion() {
        guard let leadership, let lease = leadership.lease, lease.end == .open else { return }
        let now = host.now
        if !isAbandoned {
            guard let expiry = lease.expiry else { return }
            let end = (isInUse ? now : lease.lastUse) + expiry
            if end > now { return setLeaseTimer(at: end) }
        }
        if awaitsDeadLetters() { return setLeaseTimer(at: now + QueueLease.deadLetterCheckInterval) }
        defer {
            if self.leadership?.lease?.end != .open { setLeaseTimer(at: retryTime) }
        }
        if !machine.isSealed && host.topology.isEnabled(.sealedAutoDeletion) && !service.planted(.endsLeasesUnsealed) {
            leadership.lease?.end = .sealing
            return propose { $0.sealUnused() }
        }
        guard let record, machine.isSealed || confirmLeadership() else { return }
        leadership.lease?.end = .deleting
        host.propose(.deleteQueue(vhost: record.vhost, name: record.name, expected: record.id))
    }

    /// Whether the deletion must wait for dead letters to be forwarded. Only an auto-delete limits that wait.
    private func awaitsDeadLetters() -> Bool {
        guard !machine.isSealed, machine.unconfirmedDeadLetters > 0 else { return false }
        guard isAbandoned else { return true }
        let since = leadership?.lease?.deadLettersSince ?? host.now
        leadership?.lease?.deadLettersSince = since
        return host.now - since < QueueLease.deadLetterTimeout
    }

    /// Returns true if a quorum has just confirmed this leader; otherwise starts that check. Without it, a leader that
    /// was paused and replaced could delete a queue that is in use.
    private func confirmLeadership() -> Bool {
        guard !replica.isVolatile, let lease = leadership?.lease else { return true }
        switch lease.claim {
        case .asked: return false
        case .confirmed:
            leadership?.lease?.claim = .assumed
            return true
        case .assumed:
            let id = host.nextRequestID()
            leadership?.lease?.claim = .asked(id)
            replica.confirmLeadership(id: id)
            return false
        }
    }

    /// Handles the followers' answer to `confirmLeadership`; `index` is nil if the request has failed.
    func leadershipAnswered(_ id: UInt64, index: LogIndex?) {
        guard leadership?.lease?.claim == .asked(id) else { return }
        // The check counts only if all committed entries are applied, because one of them may attach a consumer.
        let isConfirmed = index.map { $0 <= replica.applied } ?? false
        leadership?.lease?.claim = isConfirmed ? .confirmed : .assumed
        setLeaseTimer(at: index == nil ? retryTime : host.now)
    }

    private func setLeaseTimer(at time: Instant) {
        if let next = leadership?.lease?.nextCheck, next <= time { return }
        leadership?.lease?.nextCheck = time
        service.timers.leases.insert(replica.group, at: time)
    }

    func leaseTimerFired() {
        // Ignore a timer that a later one has superseded.
        guard let due = leadership?.lease?.nextCheck, due <= host.now else { return }
        leadership?.lease?.nextCheck = nil
        leadership?.lease?.end = .open
        if replica.isServing { considerDeletion() }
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
