import Primitives
import QuorumQueue
import Topology

// What a queue's arguments and policies ask of its machine, and what the machine has to do without anybody saying so.
extension Shard {
    // MARK: Arguments and policies

    /// Whether the metadata here are those of this start of the node at least: at first they are replayed, and what
    /// they say was taken back long ago.
    package var isMetadataCurrent: Bool { topology.incarnation(of: node) == incarnation }

    /// Has the machine behave as the newest version that all nodes know.
    func upgrade(_ replica: Replica) {
        guard topology.isEnabled(.orderedQueueCommands), let machine = replica.queue?.machine else { return }
        var newest: UInt32 =
            topology.isEnabled(.deadLettersBeforeDeletion) ? 4 : topology.isEnabled(.sealedAutoDeletion) ? 3 : 2
        if topology.isEnabled(.queueBacklogBytes) { newest = 5 }
        guard max(machine.version, replica.leadership?.proposedVersion ?? 0) < newest else { return }
        replica.leadership?.proposedVersion = newest
        proposeOwn(replica) { $0.upgrade(to: newest) }
    }

    /// Tells the machine what is asked of it, unless it knows.
    func configure(_ replica: Replica) {
        guard isMetadataCurrent, let record = topology.queue(group: replica.group) else { return }
        let rules = QueueRules(topology.effectiveArguments(of: record), of: record)
        guard let known = replica.leadership?.proposedRules ?? replica.queue?.machine.rules, known != rules else {
            return
        }
        replica.leadership?.proposedRules = rules
        proposeOwn(replica) { $0.configure(rules, asOf: topology.lastApplied) }
    }

    /// Begins to refresh the queues that this node leads. A few queues are refreshed at once, many over several ticks.
    ///
    /// - Parameter vhost: the virtual host whose policies have changed; nil when any queue may be affected.
    func policiesChanged(in vhost: String? = nil) {
        let wasUnderWay = metadata.rules.isUnderWay
        metadata.rules.noteChange(in: vhost)
        if !wasUnderWay { continueRulePass() }
    }

    private func continueRulePass() {
        while let cursor = metadata.rules.cursor, metadata.rules.hasWorkLeft(at: now) {
            let place = groups.firstPlace { $0 >= cursor }
            guard place < groups.count else {
                metadata.rules.endRound()
                continue
            }
            let group = groups[place]
            let work = replicas[group].map { refreshRules($0) } ?? 0
            metadata.rules.advance(past: group, work: 1 + work)
        }
    }

    /// Brings a queue up to date if the pass under way has not reached it yet.
    ///
    /// - Returns: the work done, in the units of `RulePass`.
    @discardableResult
    func refreshRules(_ replica: Replica) -> Int {
        guard metadata.rules.isUnderWay, replica.isServing, let record = topology.queue(group: replica.group),
            metadata.rules.takeStale(replica.group, in: record.vhost)
        else { return 0 }
        upgrade(replica)
        configure(replica)
        renewLease(replica)
        return RulePass.refreshCost + topology.policyCount(vhost: record.vhost)
    }

    // MARK: Time

    /// Ticks of a queue are at least so far apart, so that messages that expire one after the other share them.
    private static let leastTimeout = Interval.milliseconds(5)
    /// While nobody takes a queue's dead letters, somebody is called for this often.
    private static let deadLetterCall = Interval.seconds(1)

    /// Notes when the machine has to be told of the time, and has its dead letters fetched.
    func awaitTimeout(_ replica: Replica) {
        guard replica.isServing else { return }
        var deadline = Instant.distantFuture
        if let due = replica.machine?.nextTimeout {
            let present = time(of: replica).milliseconds
            let rest = Interval(
                nanoseconds: min(due.milliseconds - min(present, due.milliseconds), 1 << 40) * 1_000_000)
            deadline = now + max(rest, Shard.leastTimeout)
        }
        if let queue = replica.queue, inPlace(&queue.machine, { $0.lacksDeadLetterConsumer }) {
            // Their way is in the metadata.
            if isMetadataCurrent, replica.queue?.lastDeadLetterCall.map({ now - $0 >= Shard.deadLetterCall }) ?? true {
                replica.queue?.lastDeadLetterCall = now
                output.deadLettersWaiting.append(replica.group)
            }
            deadline = min(deadline, now + Shard.deadLetterCall)
        } else {
            replica.queue?.lastDeadLetterCall = nil
        }
        guard deadline < replica.listed.timeoutAt else { return }
        replica.listed.timeoutAt = deadline
        timers.machines.insert(replica.group, at: deadline)
    }

    func runTimeouts() {
        continueRulePass()
        while let group = timers.machines.pop(due: now) {
            guard let replica = replicas[group], replica.listed.timeoutAt <= now else { continue }
            replica.listed.timeoutAt = .distantFuture
            guard replica.isServing else { continue }
            refreshRules(replica)
            if let due = replica.machine?.nextTimeout, due <= time(of: replica) {
                // Applied, it comes back here.
                submit(stateType(of: group).tick, to: replica)
            } else {
                awaitTimeout(replica)
            }
        }
    }
}
