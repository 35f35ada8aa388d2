package import LogStore
package import Primitives
package import Raft
import Topology

// Turns the results of Raft steps into records, messages and work.
extension Shard {
    func step(_ replica: Replica, _ body: (inout RaftCore, inout RaftReady) -> Void) {
        if replica.workFlags.isIdle { idle.wake(replica) }
        step(replica, incoming: [], body)
    }

    private func step(_ replica: Replica, incoming: [Entry], _ body: (inout RaftCore, inout RaftReady) -> Void) {
        invariant(replicas[replica.group] === replica, "a removed replica takes no Raft steps")
        ready.removeAll()
        replica.step(into: &ready, body)
        perform(replica, incoming: incoming)
        if readiness.hasLagging { readiness.noteProgress(replica) }
        while let group = pendingWork.suspectedLeaders.popLast() {
            if let replica = replicas[group] { leaderSuspected(replica) }
        }
        reportEligibility()
    }

    /// Makes followers that have regained the right to vote or lead say so, by resending their last append reply. An
    /// idle leader sends no appends, so it would not find out otherwise.
    func reportEligibility() {
        while let group = pendingWork.regainedEligibility.popLast() {
            guard let replica = replicas[group], let leader = replica.knownLeader, leader != node else { continue }
            step(replica) { $0.retransmit(leader, into: &$1) }
        }
    }

    func perform(_ replica: Replica, incoming: [Entry]) {
        let hardState = ready.hardState
        let persistedRange = ready.persist
        if let state = hardState {
            write(.hardState(group: replica.group, term: state.term, vote: state.vote), of: replica)
            barriers.add(.hardState(replica.group, state))
            // A candidate of release 0.5.0 would refuse the commands that follow the vote.
            if let vote = state.vote, replica.raft.leader == nil, topology.isEnabled(.fastElections),
                !replica.isSoleVoter
            {
                output.votes.append((replica.group, vote, state.term))
            }
        }
        if let from = ready.truncateFrom { truncate(replica, from: from) }
        if let range = ready.persist { recordConfigurations(in: incoming, range, replica) }
        if replica.needsMetadataWrite || replica.hasNewConfiguration {
            if replica.needsMetadataWrite { writeReplicaMetadata(replica) }
            configurationChanged(replica)
        }
        if let decision = ready.decision { reports.note(.answered(decision), of: replica, at: now) }
        if let role = ready.role { roleChanged(replica, to: role) }
        invariant((replica.leadership != nil) == replica.isLeader, "the leader's state exists exactly on a leader")
        if let noop = ready.noopAt {
            invariant(replica.leadership?.noop == LogIndex.zero, "each leadership has exactly one no-op")
            replica.leadership?.noop = noop
            let entry = Entry(
                kind: .noop, group: replica.group, index: noop, term: replica.raft.term,
                timestamp: clock.time(of: replica, now: now), headers: UnsafeRawBufferPointer(start: nil, count: 0),
                bodies: UnsafeRawBufferPointer(start: nil, count: 0))
            append(replica, entry)
        }
        if let range = ready.persist {
            for entry in incoming where range.contains(entry.index) && entry.index == replica.tail.end {
                append(replica, entry)
            }
            invariant(replica.tail.end == range.upperBound.next, "every entry that Raft appended is cached and written")
            barriers.add(
                .entries(
                    replica.group, term: replica.term(at: range.upperBound) ?? replica.raft.term,
                    through: range.upperBound))
            activate(replica)
        }
        for envelope in ready.sendNow {
            // Below the floor, the node may go back to a release that would reuse the term of an unsynced vote.
            if case .vote = envelope.message, !topology.hasReachedFloor {
                barriers.add(envelope.message, to: envelope.to, group: replica.group)
            } else {
                send(envelope.message, to: envelope.to, group: replica.group)
            }
        }
        for envelope in ready.sendAfterDurable { barriers.add(envelope.message, to: envelope.to, group: replica.group) }
        for outgoing in ready.appends { send(outgoing, of: replica) }
        for node in ready.snapshotNeeded { snapshotSender.offer(replica, to: node) }
        if let change = ready.leader { leaderChanged(replica, to: change.leader) }
        invariant(
            ready.persist == persistedRange && ready.hardState == hardState, "no nested step has overwritten `ready`")
        // Copy the step's results first: installing a metadata snapshot runs other Raft steps, which overwrite `ready`.
        let readable = ready.readable
        let failedReads = ready.failedReads
        let violations = ready.violations
        let isCommitNew = ready.commit != nil
        if ready.snapshotInstalled != nil { snapshotReceiver.completeInstallation(replica) }
        if isCommitNew {
            if replica.reception.isActive { snapshotReceiver.abandonIfOvertaken(replica) }
            if replica.unverified != .none { logVerifier.resolveIfPossible(replica) }
            noteCommit(replica)
            enqueue(replica)
            activate(replica)
        } else if persistedRange != nil && replica.verification.isWaiting {
            logVerifier.resolveIfPossible(replica)
        }
        if !readable.isEmpty || !failedReads.isEmpty {
            linearizableReads.readIndexAnswered(
                replica, readable: readable.map { ($0.context, $0.index) }, failed: failedReads)
        }
        for violation in violations {
            if case .forgotAcknowledged(let peer, _) = violation { rollbacks.handleLostEntries(peer) }
            output.events.append(.violation(replica.group, violation))
        }
        if replica.leadership?.tracedEntries.isEmpty == false { tracer.recordProgress(replica) }
        if replica.isVolatile { treatAsDurable(replica, hardState, persistedRange) }
    }

    /// On a leader, records a commit's time and latency, and adds a term's first commit to the event journal.
    private func noteCommit(_ replica: Replica) {
        guard let leadership = replica.leadership else { return }
        if leadership.awaitsCommit {
            note(.committed(replica.group, replica.raft.term), of: replica)
            reports.note(.firstCommit(replica.raft.term), of: replica, at: now)
        }
        leadership.awaitsCommit = false
        leadership.lastProgress = now
        leadership.release(from: &proposalWindow, through: replica.raft.commit)
        guard let timed = leadership.timedEntry, replica.raft.commit >= timed.index else { return }
        leadership.commitTime = now - timed.sample.time
        reports.times.commits.note(leadership.commitTime)
        if !replica.isVolatile && !planted(.slowCommitsIgnored) {
            proposalWindow.committed(timed.sample, writeTime: barriers.writeTime, now: now)
        }
        leadership.timedEntry = nil
    }

    /// Tells Raft that records are durable without waiting for the disk. Only for groups that do not survive a restart.
    private func treatAsDurable(_ replica: Replica, _ hardState: HardState?, _ entries: ClosedRange<LogIndex>?) {
        guard hardState != nil || entries != nil else { return }
        step(replica) { core, ready in
            if let hardState { core.durable(hardState: hardState, into: &ready) }
            if let entries { core.durable(term: core.term, through: entries.upperBound, into: &ready) }
        }
    }

    func append(_ replica: Replica, _ entry: Entry) {
        invariant(entry.group == replica.group, "an entry is written to its own group's log")
        invariant(replica.raft.term(at: entry.index) == entry.term, "the entry written is the one that Raft appended")
        if startHistories.needsRecord && !replica.peers.isEmpty {
            startHistories.recordBeforeEntries(isNewTerm: entry.header.kind == .noop)
        }
        replica.tail.append(entry)
        replica.groupTime.adjust(to: entry.header.timestamp, at: now)
        cache.added(entry.bytes.count, group: replica.group, index: entry.index, term: entry.term)
        barriers.add(entryBytes: entry.bytes.count)
        write(.entry(entry), of: replica)
    }

    private func truncate(_ replica: Replica, from index: LogIndex) {
        precondition(index > replica.applied, "an applied entry is never truncated")
        invariant(!replica.isLeader, "a leader never truncates its log")
        invariant(!replica.reception.isInstalling, "appends are held back while a snapshot is installed")
        if replica.tail.end > index {
            reports.note(.truncated(from: index, count: UInt64(replica.tail.end - index)), of: replica, at: now)
        }
        output.records.append(.truncate(group: replica.group, from: index))
        // Abandon any incoming snapshot, because the truncation record also drops the entries received with it.
        snapshotReceiver.abandon(replica)
        cache.freed(replica.tail.truncate(from: index))
        barriers.add(.unneeded(replica.locations.truncate(from: index)))
        replica.damaged.forget { $0 >= index }
        if replica.damaged.isEmpty { repair.finish(replica) }
        replica.readBuffers.removeAll()
        guard replica.descriptors.keys.contains(where: { $0 >= index }) else { return }
        replica.descriptors = replica.descriptors.filter { $0.key < index }
        replica.needsMetadataWrite = true
    }

    // MARK: Sending

    func send(_ message: RaftMessage, to node: NodeID, group: GroupID) {
        switch message {
        case .vote, .voteReply: startHistories.send(beforeVoteTo: node)
        default: break
        }
        peers.send(.raft, group: group, to: node) { message.encode(into: &$0) }
    }

    // MARK: Roles

    func leaderSuspected(_ replica: Replica) { step(replica) { $0.leaderSuspected(into: &$1) } }

    /// Makes a leader give up without a successor. `LeadershipBalancer.transfer` names one, and spares the election.
    func stepDown(_ replica: Replica) { step(replica) { $0.quorumLost(into: &$1) } }

    private func roleChanged(_ replica: Replica, to role: RaftRole) {
        // Let the machine pass on or refuse what it was holding for a candidacy.
        enqueue(replica)
        if role == .preCandidate { reports.note(.preVoteRequested(replica.raft.term.next), of: replica, at: now) }
        if role == .candidate {
            reports.note(.voteRequested(replica.raft.term), of: replica, at: now)
            note(.campaigned(replica.group, replica.raft.term), of: replica)
            replica.election.campaignedAt = now
        }
        if role == .leader {
            invariant(replica.leadership == nil, "the previous leadership has ended before the next begins")
            let previousLeader = replica.election.lastLeader.map { last in
                LostLeader(node: last.node, isUp: isUp(last.node), gap: now - last.until)
            }
            note(.elected(replica.group, replica.raft.term, after: previousLeader), of: replica)
            reports.note(.elected(replica.raft.term), of: replica, at: now)
            if !replica.isVolatile { reports.times.elections.note(now - replica.election.campaignedAt) }
            replica.leadership = Leadership(now: now)
            tracer.becameLeader(replica)
            // Send the voters this node's log position again: the vote requests may have preceded its own vote's sync.
            for peer in replica.peers { startHistories.send(beforeVoteTo: peer) }
            replica.machine?.didBecomeLeader()
            if !replica.isVolatile {
                output.events.append(.becameLeader(replica.group, replica.raft.term, after: previousLeader))
            }
            replica.election.lastLeader = nil
        } else if replica.leadership != nil {
            stoppedLeading(replica)
        }
    }

    private func stoppedLeading(_ replica: Replica) {
        reports.note(.steppedDown(replica.election.term), of: replica, at: now)
        leaders.withdraw(replica)
        replica.machine?.didStepDown()
        membership.end(replica)
        repair.stopLeadingDamaged(replica)
        replica.leadership.take()?.release(from: &proposalWindow)
        replica.readBuffers = replica.readBuffers.filter { $0.key == .apply }
        output.events.append(.steppedDown(replica.group, replica.raft.term))
        note(.steppedDown(replica.group, replica.raft.term))
    }

    private func leaderChanged(_ replica: Replica, to leader: NodeID?) {
        invariant((leader == node) == replica.isLeader, "this node is reported as the leader exactly while it leads")
        if leader == nil, let last = replica.knownLeader {
            replica.election.lastLeader = (last, now)
            reports.note(.leaderLost(last, lastAppend: replica.election.lastAppend), of: replica, at: now)
        }
        leaders.setLeader(of: replica, from: replica.knownLeader, to: leader)
        if leader == nil { campaigns.noteLeaderless(replica) } else { campaigns.endElection(replica) }
        if leader == nil {
            if replica.election.campaignAt == nil { campaigns.scheduleAfterLeaderLoss(replica) }
        } else {
            if leader != node { replica.election.lastLeader = nil }
            balancer.leaderElected(replica)
            // Reset the election backoff, unless the failure detector suspects the new leader.
            if leader == node || !(leader.flatMap { peers[$0]?.isSuspected } ?? false) { replica.election.attempts = 0 }
        }
        output.leaderChanges.append((replica.group, leader, replica.raft.term))
        if replica.group == .topology {
            metadataProposer.leaderChanged(leader)
            metadataQueries.retryNow()
        }
        // An append that was in flight when its sender died must not restore that node as the leader.
        if let leader, leader != node, peers[leader]?.isSuspected ?? false {
            pendingWork.suspectedLeaders.append(replica.group)
        }
    }

    // MARK: Node log completions

    package func logCompleted(_ completions: [LogCompletion], now: Instant) {
        advance(to: now)
        for completion in completions {
            invariant(
                ShardLayout.shard(ofTicket: completion.ticket) == number, "a log write completes on its own shard")
            for location in completion.locations { recordLocation(location) }
            let (notices, messages) = barriers.complete(through: completion.ticket, now: now)
            for notice in notices {
                switch notice {
                case .entries(let group, let term, let through):
                    guard let replica = replicas[group] else { continue }
                    step(replica) { $0.durable(term: term, through: through, into: &$1) }
                case .hardState(let group, let state):
                    guard let replica = replicas[group] else { continue }
                    step(replica) { $0.durable(hardState: state, into: &$1) }
                case .snapshot(let group):
                    guard let replica = replicas[group], let snapshot = snapshotTaker.takeDurable(replica) else {
                        continue
                    }
                    // After compaction, a follower could get the deferred appends only with a snapshot.
                    if replica.raft.hasDeferredAppends { flushDeferred(replica) }
                    snapshotTaker.compact(replica, through: snapshot)
                case .installation(let group):
                    guard let replica = replicas[group] else { continue }
                    snapshotReceiver.installationDurable(replica)
                case .unneeded(let locations): release(locations)
                case .snapshotPart(let group, let index, let through):
                    guard let replica = replicas[group] else { continue }
                    snapshotReceiver.partDurable(replica, snapshot: index, through: through)
                }
            }
            for heldMessage in messages { send(heldMessage.message, to: heldMessage.to, group: heldMessage.group) }
        }
        resumeAwaitingDisk()
    }

    private func recordLocation(_ location: EntryLocation) {
        invariant(hosts(location.group), "a shard writes entries only for its own groups")
        // An entry that was truncated while being written must not displace the entry that replaced it.
        guard let replica = replicas[location.group] else { return release(location) }
        if replica.reception.claim(location) { return }
        if replica.damaged.arrived(location) { return repair.entryDurable(location, replica) }
        guard replica.term(at: location.index) == location.term else { return release(location) }
        if replica.locations.append(location) { return }
        // The entry is on disk twice. Keep the new copy: a truncation record between the two would void the old one.
        if let old = replica.locations[location.index], replica.move(old, to: location) {
            release(old)
        } else {
            release(location)
        }
    }

    // MARK: Incoming Raft messages

    func received(raft content: Bytes, group: GroupID, from node: NodeID) throws(DecodingFailure) {
        invariant(trust.mayReplicate, "a node with an unverified data directory handles no Raft messages")
        let (message, entries) = try Shard.decodeRaft(content, group: group)
        // If the group is unknown here, its creation may be committed but not applied yet, so apply the metadata now.
        if replicas[group] == nil { applyCommittedMetadata() }
        guard let replica = replicas[group] else { return }
        if replica.workFlags.isIdle { idle.wake(replica) }
        lossRecovery.skipForgottenTerms(replica)
        // A request may come from a member of a newer configuration. Replies count only from known members.
        if message.isReply && !isMember(node, of: replica) {
            guard case .appendReply(var reply) = message, replicatesTo(node, replica) else { return }
            reply.mayVote = false
            reply.mayLead = false
            return receive(.appendReply(reply), entries, replica, from: node)
        }
        receive(message, entries, replica, from: node)
    }

    func receive(_ message: RaftMessage, _ entries: [Entry], _ replica: Replica, from node: NodeID) {
        if case .append(let append) = message {
            invariant(append.count == UInt64(entries.count), "an append arrives with all of its entries")
            replica.election.lastAppend = now
            // No entry may be written between a snapshot's last record and the end of its installation.
            guard !replica.reception.isInstalling else {
                replica.reception.hold(message, entries, from: node)
                return
            }
            if !entries.isEmpty {
                // The metadata group has a higher limit, so that busy queues cannot block its replication.
                let limit = configuration.backlogLimit + (replica.group == .topology ? configuration.catchUpLimit : 0)
                // Drop new entries if the disk backlog is full. Accept duplicates: they may carry a new commit index.
                guard barriers.entryBytes <= limit || replica.term(at: append.lastIndex) == append.entriesTerm else {
                    return
                }
                activate(replica)
            }
        } else if case .timeoutNow = message {
            guard !replica.reception.isInstalling, !replica.hasReplayBacklog else { return }
        } else if case .appendReply = message {
            if replica.raft.configuration.voters.contains(node) { replica.leadership?.lastProgress = now }
            replica.followers.unansweredSince[node] = nil
            if replica.isReconciling { enqueue(replica) }
        } else if let candidate = LogEnd(ofCandidate: message),
            !trustEnforcer.allowsLeader(of: replica, endingAt: candidate)
        {
            return campaigns.received(message, from: node, replica)
        }
        if case .vote = message { replica.reportLogEndInVotes(topology.isEnabled(.fastElections)) }
        let configurations = Shard.configurations(in: entries).map {
            IndexedConfiguration(index: $0.index, configuration: replica.configuration(of: $0.descriptor))
        }
        step(replica, incoming: entries) { $0.receive(message, from: node, configurations: configurations, into: &$1) }
        if case .appendReply(let reply) = message, !reply.mayVote { memberProgress.noteVoteless(node, replica) }
        campaigns.received(message, from: node, replica)
    }

    /// Decodes a Raft message and the entries that follow it, which must match the append's header.
    package static func decodeRaft(_ content: Bytes, group: GroupID) throws(DecodingFailure) -> (RaftMessage, [Entry]) {
        let (message, offset) = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (try RaftMessage(decoding: &reader), reader.offset)
        }
        guard case .append(let append) = message else {
            guard offset == content.count else { throw .invalid("raft message length") }
            return (message, [])
        }
        var entries: [Entry] = []
        var start = offset
        while start < content.count {
            let rest = content[start..<content.count]
            let header = try rest.withUnsafeBytes { buffer throws(DecodingFailure) in
                try EntryHeader(decoding: buffer)
            }
            let entry = try Entry(rest[0..<header.encodedLength])
            guard entry.group == group, entry.index == append.prevIndex + UInt64(entries.count + 1),
                entry.term == append.entriesTerm, entry.isIntact
            else { throw .invalid("appended entry") }
            if entry.header.kind == .configuration { _ = try GroupDescriptor(decoding: entry.headers) }
            // Copy a small entry, so that the cache does not pin a large payload, which may also hold deliveries.
            entries.append(entry.bytes.count * 4 < entry.bytes.heldByteCount ? entry.compacted() : entry)
            start += header.encodedLength
        }
        guard entries.count == Int(append.count) else { throw .invalid("append entry count") }
        return (message, entries)
    }
}

extension RaftMessage {
    fileprivate var isReply: Bool {
        switch self {
        case .preVoteReply, .voteReply, .appendReply: true
        case .preVote, .vote, .append, .timeoutNow, .leaderGone: false
        }
    }
}
