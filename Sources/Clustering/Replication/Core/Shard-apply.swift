import LogStore
import Primitives
import Raft
import Topology

// Proposes commands as entries, and applies committed entries to the state machines.
extension Shard {
    // MARK: Proposing

    /// Turns pending commands into entries while the in-flight limits allow it. Busier groups thus get larger entries.
    func propose(_ replica: Replica) {
        guard replica.hasPending, replica.machine?.mayPropose == true, !clock.awaitsTime(replica, now: now) else {
            return
        }
        if replica.defersPending(at: now) { return scheduleDeferred(of: replica) }
        while let leadership = replica.leadership, !leadership.pending.isEmpty, mayProposeEntry(replica, leadership) {
            let (commit, last) = (replica.raft.commit, replica.raft.lastIndex)
            // The in-flight limit exists to batch small entries into larger ones, so a large entry is exempt.
            let isLarge = leadership.pending.byteCount >= EntryHeader.sizeLimit / 2
            // Count only entries after this term's no-op, so that resent commands can share the no-op's fsync.
            let base = max(commit, leadership.noop)
            guard last <= base || last - base < configuration.entriesInFlightLimit || isLarge else { return }
            let bytes = replica.entryBytes(after: commit, through: last)
            let usesWindow = replica.group != .topology && !replica.isVolatile
            let limit = usesWindow ? proposalWindow.size : ProposalWindow.bounds.upperBound
            // Cap an entry at half the window, so that one entry can wait while another is synced. Do not cap it if a
            // linearizable read is waiting: the read expects the next entry to hold all commands that preceded it.
            let sizeLimit = replica.reads.awaitsEntry(after: last) ? EntryHeader.sizeLimit : limit / 2
            guard bytes < limit, let size = proposeEntry(replica, leadership, sizeLimit: sizeLimit) else { return }
            guard usesWindow else { continue }
            invariant(replica.raft.lastIndex == last.next, "the window counts the entry that was just proposed")
            leadership.proposalPause = proposalWindow.proposed(bytes: size, after: bytes, now: now)
            leadership.entriesInWindow.append((last.next, size))
        }
    }

    private func mayProposeEntry(_ replica: Replica, _ leadership: Leadership) -> Bool {
        // Entries stay in memory until this node's disk has them, even if the followers have committed them.
        let hasDiskCapacity = barriers.entryBytes < proposalBacklogLimit(of: replica) || replica.group == .topology
        guard hasDiskCapacity, leadership.proposalPause.map({ proposalWindow.lasts($0, now: now) }) != true else {
            awaitDisk(replica)
            if hasDiskCapacity { scheduleSweep(replica) }
            balancer.handOverIfDiskLags(replica)
            return false
        }
        return true
    }

    /// Returns how many bytes may wait for the disk before this leader stops proposing. A busy queue stops at half of
    /// `backlogLimit`, which leaves room for the groups that this node follows. A queue with no unsynced entries gets
    /// the full limit, so that busy queues cannot starve it.
    private func proposalBacklogLimit(of replica: Replica) -> Int {
        if replica.isVolatile { return configuration.backlogLimit / 4 * 3 }
        let isLogDurable = replica.raft.durableIndex >= replica.raft.lastIndex
        return isLogDurable ? configuration.backlogLimit : configuration.backlogLimit / 2
    }

    /// Lets the groups continue that were waiting for the disk, in random order so that none is always last.
    func resumeAwaitingDisk() {
        guard !pendingWork.awaitingDisk.isEmpty, barriers.entryBytes < configuration.backlogLimit else { return }
        let waiting = pendingWork.awaitingDisk.sorted().shuffled(using: &random)
        pendingWork.awaitingDisk.removeAll()
        for group in waiting {
            guard let replica = replicas[group] else { continue }
            snapshotReceiver.resume(replica)
            enqueue(replica)
        }
    }

    /// Retries the commands that were waiting for the peers' clock readings. A group that must still wait sets a timer.
    func proposeWaitingForTime() {
        clock.endWait()
        for replica in idle.inUse where replica.hasPending { enqueue(replica) }
    }

    /// Returns the size of the new entry, or nil if Raft accepts none.
    private func proposeEntry(_ replica: Replica, _ leadership: Leadership, sizeLimit: Int) -> Int? {
        invariant(replica.leadership === leadership, "commands are proposed in the leadership that accepted them")
        invariant(!leadership.pending.isEmpty, "Raft reserves an index only if there are commands to fill it")
        let wasIdle = !replica.hasUncommitted
        let recipients = recipients(replica)
        ready.removeAll()
        let waiting = leadership.pending.batchCount
        guard let index = replica.proposeEntry(to: recipients, into: &ready),
            let commands = leadership.pending.takeEntry(sizeLimit: sizeLimit)
        else { return nil }
        invariant(index == replica.tail.end, "a proposed entry directly follows the cached log")
        leadership.deferredUntil = nil
        if wasIdle { leadership.lastProgress = now }
        if leadership.timedEntry == nil { leadership.timedEntry = (index, proposalWindow.sample(at: now)) }
        if !leadership.tracedEntries.isEmpty {
            tracer.entryAppended(replica, in: index, batches: waiting - leadership.pending.batchCount)
        }
        let entry = commands.headers.withUnsafeBytes { headers in
            commands.bodies.withUnsafeBytes { bodies in
                Entry(
                    kind: .commands, group: replica.group, index: index, term: replica.raft.term,
                    timestamp: clock.time(of: replica, now: now), headers: headers, bodies: bodies)
            }
        }
        perform(replica, incoming: [entry])
        deferAppend(replica, entry)
        return entry.bytes.count
    }

    // MARK: Applying

    /// Applies committed entries up to the replica's quota for this tick, and returns whether the quota is used up.
    func applyWithinQuota(_ replica: Replica, budget: inout Int) -> Bool {
        guard replica.group == .topology, topology.groupCount > 4_096 else {
            apply(replica, budget: &budget)
            return budget == 0
        }
        // One entry can declare hundreds of queues, so large metadata is also limited in bytes.
        var (count, bytes) = (0, 0)
        while bytes < 16 << 10, let entry = replica.entry(at: replica.applied.next + UInt64(count), for: .apply) {
            count += 1
            bytes += entry.bytes.count
        }
        let quota = min(budget, max(count, 1))
        var remainingQuota = quota
        apply(replica, budget: &remainingQuota)
        budget -= quota - remainingQuota
        return remainingQuota == 0
    }

    /// Applies the committed entries that are in memory, up to the budget.
    private func apply(_ replica: Replica, budget: inout Int) {
        guard replica.machine != nil else { return }
        invariant(!replica.workFlags.isIdle, "an idle replica receives its missed events before it applies entries")
        let appliedBefore = replica.applied
        while replica.applied < replica.applicableIndex, budget > 0, !replica.isApplyPaused {
            let index = replica.applied.next
            guard let entry = replica.entry(at: index, for: .apply) else {
                entryLoader.read(replica, from: index, for: .apply)
                break
            }
            budget -= 1
            apply(entry, to: replica)
        }
        if replica.applied == replica.raft.commit { replica.readBuffers[.apply] = nil }
        // Check soon whether a snapshot is due. Entries read from disk may be applied long after the group went idle.
        if replica.applied > appliedBefore { scheduleSweep(replica) }
        if replica.isCatchingUp { lifecycle.noteReplay(replica, Int(replica.applied - appliedBefore)) }
    }

    /// Applies committed metadata entries now instead of at the end of the tick.
    func applyCommittedMetadata() {
        guard let replica = replicas[.topology], replica.applied < replica.raft.commit else { return }
        var budget = configuration.applyLimit
        apply(replica, budget: &budget)
    }

    private func apply(_ entry: Entry, to replica: Replica) {
        precondition(entry.index == replica.applied.next)
        precondition(entry.term == replica.term(at: entry.index), "not the entry that was committed")
        invariant(entry.index > replica.locations.base, "an entry that the snapshot covers is not applied again")
        replica.groupTime.adjust(to: entry.header.timestamp, at: now)
        replica.applied = entry.index
        replica.machine?.apply(entry, now: now)
        scheduleMachineTimeout(replica)
        if entry.index == replica.leadership?.noop {
            invariant(
                entry.header.kind == .noop && entry.term == replica.raft.term,
                "a leader starts to serve only after its own no-op")
            // Mark the new leader as caught up. Raft steps normally do that, but an idle group may have no more.
            readiness.noteProgress(replica)
            membership.reconcileIfNeeded(replica)
            replica.machine?.startServing()
            // A draining node gives up a new leadership, unless it came by transfer: two such nodes would ping-pong.
            if balancer.isDraining && !replica.raft.isTransferCandidacy { balancer.handOver(replica) }
        }
        if entry.header.kind == .configuration || entry.group == .topology { readiness.checkRejoined() }
    }
}

extension Replica {
    func entryBytes(after commit: LogIndex, through last: LogIndex) -> Int {
        var bytes = 0
        var index = commit.next
        while index <= last {
            if let entry = tail[index] {
                bytes += entry.bytes.count
            } else if let evictedLocation = locations[index] {
                bytes += Int(evictedLocation.length)
            }
            index = index.next
        }
        return bytes
    }
}
