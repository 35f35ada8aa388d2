import Primitives
import QuorumQueue
import Topology

/// When a queue goes by itself.
struct QueueLease {
    /// It goes with its last consumer, once it had one.
    let isAutoDelete: Bool
    /// It goes when it was not used for so long (`x-expires`, or a policy's `expires`).
    let expiry: Interval?
    /// The last use that has ended: of consumers, by a get, by a declaration.
    var lastUse: Instant
    /// It had consumers when it was last looked at.
    var hadConsumers = false
    /// Since when only its dead letters keep a queue that its last consumer has left.
    var lettersSince: Instant?
    /// When it is looked at next; `QueueTimers.leases` has it.
    var nextLook: Instant?
    var end = End.open
    /// Whether the queue is still this node's to end.
    var claim = Claim.assumed

    /// How far its end is.
    enum End {
        case open
        /// The queue is asked whether it has consumers, by a command in its log.
        case sealing
        /// The metadata are asked to delete it.
        case deleting
    }

    enum Claim: Equatable {
        /// Another node may lead the queue, and have clients.
        case assumed
        /// The followers are being asked; the read's number.
        case asked(UInt64)
        case confirmed
    }

    /// Nil for a queue that stays until somebody deletes it.
    /// - Parameter isSealed: somebody has, on a condition that held.
    init?(of record: QueueRecord, _ arguments: TopologyArguments, isSealed: Bool, now: Instant) {
        isAutoDelete = record.autoDelete
        if case .int(let milliseconds)? = arguments["expires"], milliseconds > 0 {
            expiry = .milliseconds(UInt64(min(milliseconds, QueueLease.longestExpiry)))
        } else {
            expiry = nil
        }
        lastUse = now
        guard isAutoDelete || expiry != nil || isSealed else { return nil }
    }

    /// A change of policies is no use of the queue. Only a new expiry starts from now.
    mutating func continueUse(of former: QueueLease) {
        if expiry == former.expiry { lastUse = former.lastUse }
        (hadConsumers, lettersSince) = (former.hadConsumers, former.lettersSince)
    }

    /// Whoever declares an auto-delete queue again waits for its end, and takes it for there after two seconds: dead
    /// letters may keep it for less.
    static let deadLetterTimeout = Interval.seconds(1)
    /// How often a queue is looked at whose dead letters are on their way.
    static let letterPause = Interval.milliseconds(50)

    /// Milliseconds: what is longer is for ever.
    private static let longestExpiry: Int64 = 1 << 42
}

// Queues that go by themselves. The leader of a queue sees whether it is used and has the metadata delete it; a new
// leader lets the time begin anew. The queues that live on one node alone also go with that node: the leader of the
// metadata sees to that.
extension Shard {
    /// The queue's leader begins to serve, or the metadata say something else of the queue.
    func renewLease(_ replica: Replica) {
        guard replica.isServing, let record = topology.queue(group: replica.group) else { return }
        let isSealing = replica.leadership?.lease?.end == .sealing && !(replica.queue?.machine.isSealed ?? false)
        var lease = QueueLease(
            of: record, topology.effectiveArguments(of: record), isSealed: replica.queue?.machine.isSealed ?? false,
            now: now)
        if let former = replica.leadership?.lease { lease?.continueUse(of: former) }
        // Their leaving is a use, too.
        if replica.queue?.machine.consumerCount ?? 0 > 0 { lease?.hadConsumers = true }
        replica.leadership?.lease = lease
        guard isSealing, replica.leadership?.lease != nil else { return considerEnd(replica) }
        replica.leadership?.lease?.end = .sealing
        lookAgain(at: replica, at: now + configuration.topologyTimeout)
    }

    /// Somebody asked for the queue's counts, as every declaration does.
    func noteDeclaration(_ replica: Replica) { replica.leadership?.lease?.lastUse = now }

    /// An entry was applied, with these effects.
    func noteUse(_ replica: Replica) {
        guard let machine = replica.queue?.machine else { return }
        if machine.isSealed && replica.leadership?.lease?.end != .deleting { return renewLease(replica) }
        let stays = effects.contains(.stays)
        if stays {
            replica.leadership?.lease?.end = .open
            // Whoever declared the queue meanwhile waits for an answer.
            enqueue(replica)
        }
        guard let lease = replica.leadership?.lease else { return }
        let hasConsumers = machine.consumerCount > 0
        replica.leadership?.lease?.hadConsumers = hasConsumers
        if hasConsumers { replica.leadership?.lease?.lettersSince = nil }
        if lease.expiry != nil, hasConsumers || lease.hadConsumers || effects.contains(where: \.isAnswerToGet) {
            replica.leadership?.lease?.lastUse = now
        }
        if lease.isAutoDelete && !hasConsumers || stays { considerEnd(replica) }
    }

    /// Whether the last consumer of an auto-delete queue has left, or the queue is sealed. It goes as soon as the
    /// metadata can say so, and is no more for whoever asks from now on.
    func isLeft(_ replica: Replica) -> Bool {
        guard let machine = replica.queue?.machine else { return false }
        if machine.isSealed { return true }
        guard let lease = replica.leadership?.lease, lease.isAutoDelete else { return false }
        return machine.attachments > 0 && machine.consumerCount == 0
    }

    /// Has the queue deleted if its end has come, or looks at it again when that may be.
    private func considerEnd(_ replica: Replica) {
        guard let lease = replica.leadership?.lease, lease.end == .open, let machine = replica.queue?.machine else {
            return
        }
        if !isLeft(replica) {
            guard let expiry = lease.expiry else { return }
            let end = (machine.consumerCount > 0 ? now : lease.lastUse) + expiry
            if end > now { return lookAgain(at: replica, at: end) }
        }
        if awaitsLetters(replica, machine) { return lookAgain(at: replica, at: now + QueueLease.letterPause) }
        // Should nobody decide it, neither the queue's members nor the metadata.
        defer {
            if replica.leadership?.lease?.end != .open {
                lookAgain(at: replica, at: now + configuration.topologyTimeout)
            }
        }
        if !machine.isSealed && topology.isEnabled(.sealedAutoDeletion) && !planted(.endsLeasesUnsealed) {
            replica.leadership?.lease?.end = .sealing
            return proposeOwn(replica) { $0.sealUnused() }
        }
        guard let record = topology.queue(group: replica.group), machine.isSealed || confirmLeadership(of: replica)
        else { return }
        replica.leadership?.lease?.end = .deleting
        _ = propose(.deleteQueue(vhost: record.vhost, name: record.name, expected: record.id), now: now)
    }

    /// Whether a queue that is about to go has dead letters on their way. One that was not used for long stays as long
    /// as they need.
    private func awaitsLetters(_ replica: Replica, _ machine: QueueMachine) -> Bool {
        guard !machine.isSealed, machine.leavingLetters > 0 else { return false }
        guard isLeft(replica) else { return true }
        let since = replica.leadership?.lease?.lettersSince ?? now
        replica.leadership?.lease?.lettersSince = since
        return now - since < QueueLease.deadLetterTimeout
    }

    /// Asks the followers whether this node leads the queue, unless they have just said so: it may have stood still
    /// while others took over.
    private func confirmLeadership(of replica: Replica) -> Bool {
        guard !replica.isVolatile, let lease = replica.leadership?.lease else { return true }
        switch lease.claim {
        case .asked: return false
        case .confirmed:
            replica.leadership?.lease?.claim = .assumed
            return true
        case .assumed:
            let context = nextQuestion()
            replica.leadership?.lease?.claim = .asked(context)
            askFollowers(replica, context)
            return false
        }
    }

    /// The followers have answered a question of `confirmLeadership`, or will not.
    func leadershipAnswered(_ replica: Replica, _ context: UInt64, index: LogIndex?) {
        guard replica.leadership?.lease?.claim == .asked(context) else { return }
        // What was not applied when they were asked may be a consumer.
        let isConfirmed = index.map { $0 <= replica.applied } ?? false
        replica.leadership?.lease?.claim = isConfirmed ? .confirmed : .assumed
        lookAgain(at: replica, at: index == nil ? now + configuration.topologyTimeout : now)
    }

    private func lookAgain(at replica: Replica, at time: Instant) {
        if let next = replica.leadership?.lease?.nextLook, next <= time { return }
        replica.leadership?.lease?.nextLook = time
        timers.leases.insert(replica.group, at: time)
    }

    func runEndings() {
        while let group = timers.leases.pop(due: now) {
            if let replica = replicas[group] { refreshRules(replica) }
            // It may have been looked at before, and be due later.
            guard let replica = replicas[group], let due = replica.leadership?.lease?.nextLook, due <= now else {
                continue
            }
            replica.leadership?.lease?.nextLook = nil
            replica.leadership?.lease?.end = .open
            if replica.isServing { considerEnd(replica) }
            // Whoever declared the queue meanwhile waits for an answer.
            enqueue(replica)
        }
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
