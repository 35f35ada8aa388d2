import LogStore
import Primitives
import Raft
import Topology

/// Groups whose members are being changed by this node, and those that wait for their turn.
struct Reconciliations {
    var running = 0
    var waiting = Ring<GroupID>()
}

// Who the members of a group are, and how a leader changes them: one voter at a time, each change an entry. What the
// topology says of the nodes and their data directories is brought about here, group by group.
extension Shard {
    // MARK: Configurations

    /// Whether the process that is linked as `node` is on the store of the replica's member there. One that was never
    /// linked says nothing.
    func isMember(_ node: NodeID, of replica: Replica) -> Bool {
        guard let member = replica.descriptor.member(node), let store = peers[node]?.store else { return false }
        return member.store == store || planted(.acceptsAnyStore)
    }

    /// A member that appends reach, as far as anybody knows.
    func isReachable(_ node: NodeID, of replica: Replica) -> Bool {
        peers[node]?.isLinked ?? false && isMember(node, of: replica)
    }

    /// The configurations among entries that were checked when they came.
    static func configurations(in entries: [Entry]) -> [(index: LogIndex, descriptor: GroupDescriptor)] {
        entries.compactMap { entry in
            guard entry.header.kind == .configuration, let descriptor = try? GroupDescriptor(decoding: entry.headers)
            else { return nil }
            return (entry.index, descriptor)
        }
    }

    /// Takes note of the configurations that are new to the log, before they are written.
    func takeConfigurations(in entries: [Entry], _ range: ClosedRange<LogIndex>, _ replica: Replica) {
        for (index, descriptor) in Shard.configurations(in: entries) where range.contains(index) {
            replica.descriptors[index] = descriptor
            replica.isNoteStale = true
        }
    }

    /// Another configuration is in force.
    func configurationChanged(_ replica: Replica) {
        let before = replica.peers
        replica.adoptConfiguration()
        if replica.knownLeader == node {
            for peer in before where !replica.peers.contains(peer) { toggleLedDigest(replica, peer) }
            for peer in replica.peers where !before.contains(peer) { toggleLedDigest(replica, peer) }
        }
        for peer in before where replica.descriptor.member(peer) == nil {
            replica.leadership?.waitingAppends[peer] = nil
            replica.windows[.follower(peer)] = nil
            replica.followers.heard[peer] = nil
        }
        if replica.group == .topology { metadata.areMembersNew = true }
        output.events.append(.membersChanged(replica.group, replica.configurationIndex))
        if replica.isLeader {
            note(.membersChanged(replica.group, replica.descriptor.members.map(\.node)), of: replica)
        }
        if replica.isVoter { copies.outsiders.remove(replica.group) } else { copies.outsiders.insert(replica.group) }
    }

    /// Writes what a start must know of the replica beside its log.
    func writeNote(_ replica: Replica) {
        replica.isNoteStale = false
        var note = ReplicaNote(replica.doubt)
        note.losses = replica.losses
        if replica.group == .topology { note.histories = historiesToRecord }
        for (index, descriptor) in replica.descriptors.sorted(by: { $0.key < $1.key }) where index > .zero {
            note.configurations.append(
                ReplicaNote.Configuration(
                    index: index, term: replica.raft.term(at: index) ?? .zero, descriptor: descriptor))
        }
        if let incoming = replica.incomingSnapshot, incoming.install != nil {
            note.installation = ReplicaNote.Installation(
                snapshot: incoming.name.index, index: incoming.configuration?.index ?? .zero,
                descriptor: incoming.configuration?.descriptor ?? replica.founding)
        }
        output.records.append(.configuration(group: replica.group, note.encoded()))
    }

    // MARK: Reconciliation

    /// What a group should be, all members as voters; nil when the topology does not know the group, or is behind the
    /// group and knows older members of it.
    private func intention(for replica: Replica) -> GroupDescriptor? {
        guard replica.group != .topology else {
            let copies = clusterMembers.map { QueueCopy(node: $0, since: 0) }
            return descriptor(copies, preferredLeader: replica.descriptor.preferredLeader, revision: 0)
                .map { keepingReturningStores($0, of: replica) }
        }
        // Metadata that have given out the revision's number without knowing it have lost it, with a majority's disks.
        guard let queue = topology.queue(group: replica.group),
            queue.membershipRevision >= replica.descriptor.revision
                || topology.hasGivenOut(replica.descriptor.revision)
        else { return nil }
        return descriptor(
            queue.copies.filter { !$0.isLeaving }, preferredLeader: queue.preferredLeader,
            revision: queue.membershipRevision)
    }

    private func descriptor(_ copies: [QueueCopy], preferredLeader: NodeID, revision: UInt64) -> GroupDescriptor? {
        let members = copies.compactMap { copy -> GroupDescriptor.Member? in
            // Nobody can be on a directory that is lost for good, nor on the one that will take its place.
            let node = copy.node
            guard let store = clusterStore(of: node), !store.isAwaited, !isReplaced(store, of: node) else { return nil }
            return GroupDescriptor.Member(node: node, store: store, since: copy.since)
        }
        guard (1...GroupDescriptor.voterLimit).contains(members.count) else { return nil }
        return GroupDescriptor(members: members, preferredLeader: preferredLeader, revision: revision)
    }

    /// The group's members are who they should be, and nobody holds a copy for want of knowing that.
    private func isSettled(_ replica: Replica, _ intention: GroupDescriptor) -> Bool {
        replica.descriptor.members == intention.members && replica.descriptor.revision == intention.revision
            && topology.queue(group: replica.group)?.membership?.leaving.isEmpty ?? true
    }

    /// Changes the members of a group that this node leads, if they are not who they should be; later, when many are at
    /// it.
    func considerMembers(_ replica: Replica) {
        guard replica.isServing, !replica.isVolatile, !replica.isReconciling,
            let intention = intention(for: replica), !isSettled(replica, intention)
        else { return }
        guard reconciliations.running < configuration.reconciliationLimit else {
            if !replica.listed.awaitsReconciliation {
                replica.listed.awaitsReconciliation = true
                reconciliations.waiting.append(replica.group)
            }
            return
        }
        beginReconciliation(replica)
    }

    private func beginReconciliation(_ replica: Replica) {
        replica.leadership?.isReconciling = true
        replica.followers.catchUps = [:]
        reconciliations.running += 1
        // Another group may have given up its place in the middle of a step of its core: nothing is sent here.
        replica.leadership?.mustGreet = true
        activate(replica)
        enqueue(replica)
    }

    private func greet(_ replica: Replica) {
        guard replica.leadership?.mustGreet ?? false else { return }
        replica.leadership?.mustGreet = false
        for peer in replica.peers where !isMember(peer, of: replica) && isFollowing(peer, replica) {
            retransmit(replica, to: peer)
        }
    }

    /// The members are as they should be, or it is not this node's business any more.
    func endReconciliation(_ replica: Replica) {
        guard replica.isReconciling else { return }
        replica.leadership?.isReconciling = false
        reconciliations.running -= 1
        while reconciliations.running < configuration.reconciliationLimit,
            let group = reconciliations.waiting.popFirst()
        {
            guard let next = replicas[group] else { continue }
            next.listed.awaitsReconciliation = false
            considerMembers(next)
        }
    }

    /// The next step, when the one before is committed. What waits for a node that is not linked is given up until it
    /// is.
    func reconcile(_ replica: Replica) {
        guard replica.isServing, let intention = intention(for: replica) else { return endReconciliation(replica) }
        guard !isSettled(replica, intention) else {
            endReconciliation(replica)
            announce(replica)
            return returnLeadership(of: replica)
        }
        greet(replica)
        guard replica.raft.configurationIndex <= replica.raft.commit || replica.raft.planted(.changesTwice) else {
            return
        }
        if let next = nextDescriptor(of: replica, intention) {
            change(replica, to: next)
        } else if replica.descriptor.members == intention.members {
            dismissLeaving(replica, revision: intention.revision)
        } else if isSurplus(replica, intention), canSpare(node, replica) || !isCatchingUp(replica),
            let successor = bestSuccessor(of: replica, among: intention)
        {
            transfer(replica, to: successor)
        } else if isCatchingUp(replica) {
            tellMembers(replica)
            yieldIfStuck(replica)
        } else if !isSurplus(replica, intention) || reachableVoters(of: replica).isEmpty {
            // A surplus leader with reachable voters keeps waiting until one of them has finished its replay.
            endReconciliation(replica)
        }
    }

    /// Has the metadata say that the group goes on without those who were to leave; again, should nobody have heard it.
    private func dismissLeaving(_ replica: Replica, revision: UInt64) {
        guard let last = replica.leadership?.dismissal, last.revision != revision || now >= last.again else { return }
        replica.leadership?.dismissal = (revision, now + configuration.topologyTimeout)
        _ = propose(.queueMembersSettled(replica.group.rawValue, revision: revision), now: now)
    }

    /// Nothing is left to do but for the leader to go.
    private func isSurplus(_ replica: Replica, _ intention: GroupDescriptor) -> Bool {
        intention.member(node) == nil && replica.descriptor.members.filter { $0.node != node } == intention.members
    }

    /// Repeats who the members are, once to each process that has everything and does not count: with a damaged note
    /// it has lost them, and waits for an entry that says so.
    private func tellMembers(_ replica: Replica) {
        let member = replica.followers.catchUps.keys.sorted().first { member in
            guard let catchUp = replica.followers.catchUps[member], !catchUp.isTold, catchUp.isStuck(now: now),
                isFollowing(member, replica), let progress = replica.raft.progress(of: member)
            else { return false }
            return catchUp.isNear(progress.match, commit: replica.raft.commit) && progress.counted < progress.match
        }
        guard let member else { return }
        if repeatMembers(replica) { replica.followers.catchUps[member]?.isTold = true }
    }

    /// An entry that changes nothing and says who the members are.
    ///
    /// - Returns: false when none could be proposed now.
    private func repeatMembers(_ replica: Replica) -> Bool {
        let before = replica.raft.configurationIndex
        change(replica, to: replica.descriptor)
        return replica.raft.configurationIndex > before
    }

    /// A member says that its word does not count.
    func noteVoteless(_ member: NodeID, _ replica: Replica) {
        guard replica.isLeader, !replica.isVolatile, isMember(member, of: replica), let process = peers[member]?.process
        else { return }
        if replica.followers.voteless[member]?.process != process {
            replica.followers.voteless[member] = VotelessMember(process: process, since: now)
        }
        if replica.followers.voteless[member]?.isTold == false { stayActive(replica) }
    }

    /// Does the same as `tellMembers` in a group that is as it should be, for members that have everything and no vote
    /// for long: they do not know that they are members.
    func tellVoteless(_ replica: Replica) {
        guard !replica.followers.voteless.isEmpty else { return }
        guard replica.isServing, !replica.isReconciling else { return stayActive(replica) }
        for member in replica.followers.voteless.keys.sorted() {
            guard let known = replica.followers.voteless[member], !known.isTold else { continue }
            guard peers[member]?.process == known.process, let progress = replica.raft.progress(of: member),
                progress.counted < progress.match
            else {
                replica.followers.voteless[member] = nil
                continue
            }
            stayActive(replica)
            guard now - known.since >= VotelessMember.patience, progress.match >= replica.raft.commit else { continue }
            if repeatMembers(replica) { replica.followers.voteless[member]?.isTold = true }
        }
    }

    /// Copies that get nowhere, for want of room on their disk or of a vote, must not keep other groups from being made
    /// whole: theirs waits behind them for another turn. They go on being sent what they lack.
    private func yieldIfStuck(_ replica: Replica) {
        guard !reconciliations.waiting.isEmpty, !replica.listed.awaitsReconciliation, !isSendingSnapshot(replica) else {
            return
        }
        let late = replica.followers.catchUps.keys.filter { !hasCaughtUp($0, replica) }
        guard !late.isEmpty, late.allSatisfy({ replica.followers.catchUps[$0]?.isStuck(now: now) ?? true }) else {
            return
        }
        replica.listed.awaitsReconciliation = true
        reconciliations.waiting.append(replica.group)
        endReconciliation(replica)
    }

    /// The next of the steps that make the group what it should be; nil while there is none to take.
    private func nextDescriptor(of replica: Replica, _ intention: GroupDescriptor) -> GroupDescriptor? {
        let current = replica.descriptor
        // No lower than the copies that are there still: metadata that were lost knew more.
        func step(_ members: [GroupDescriptor.Member]) -> GroupDescriptor {
            GroupDescriptor(
                members: members, preferredLeader: intention.preferredLeader,
                revision: members.reduce(intention.revision) { max($0, $1.since) })
        }
        func step(without member: GroupDescriptor.Member) -> GroupDescriptor {
            step(current.members.filter { $0 != member })
        }
        let others = current.members.filter { $0.node != node }
        // Who is another member now leaves first, if the others can do without. One on a store that the metadata does
        // not know is a newer one: after a start the metadata here may be behind.
        for member in others
        where isReplaced(member.store, of: member.node) && intention.member(member.node)?.store != member.store
            || member.since != intention.member(member.node)?.since ?? member.since
        {
            if member.role == .learner { return step(without: member) }
            if canSpare(member.node, replica) && !keepsPlace(member, replica, after: intention) {
                return step(without: member)
            }
        }
        if let unwanted = others.first(where: { $0.role == .learner && intention.member($0.node) == nil }) {
            return step(without: unwanted)
        }
        for member in intention.members where current.member(member.node) == nil {
            var learner = member
            learner.role = .learner
            return step(current.members + [learner])
        }
        if current.members.count(where: { $0.role == .voter }) < GroupDescriptor.voterLimit,
            let ready = others.first(where: { $0.role == .learner && hasCaughtUp($0.node, replica) })
        {
            var voter = ready
            voter.role = .voter
            return step(current.members.filter { $0 != ready } + [voter])
        }
        // Whoever is to go does so when everybody else is there.
        guard intention.members.allSatisfy({ current.members.contains($0) }) else { return nil }
        for member in others where intention.member(member.node) == nil && canSpare(member.node, replica) {
            return step(without: member)
        }
        return current.members == intention.members && current.revision != intention.revision
            ? step(current.members) : nil
    }

    /// The other voters are a quorum by themselves, up and whole. Of one that is heard and not linked nobody knows
    /// whether it is still on its data directory; one that is killed while it is sent what it lacks has no vote, and
    /// whoever was let go could not stand in for it.
    func canSpare(_ peer: NodeID, _ replica: Replica) -> Bool {
        let others = replica.raft.configuration.voters.filter { $0 != peer }
        let present = others.filter { $0 == node || hasCaughtUp($0, replica) }
        return upVoters(of: replica, among: present) >= others.count / 2 + 1
    }

    /// Whether a member, or the store that is to take its place, can be reached and has as good as everything.
    func hasCaughtUp(_ peer: NodeID, _ replica: Replica) -> Bool {
        guard let progress = replica.raft.progress(of: peer) else { return false }
        let counted = isMember(peer, of: replica) ? progress.counted : progress.match
        if replica.raft.planted(.promotesAtOnce) { return true }
        let commit = replica.raft.commit
        var catchUp = replica.followers.catchUps[peer] ?? CatchUp(counted: counted, commit: commit, now: now)
        let isComplete = catchUp.isComplete(
            counted: counted, commit: commit, received: progress.match, now: now)
        replica.followers.catchUps[peer] = catchUp
        return isComplete && isFollowing(peer, replica) && peers[peer]?.isUp ?? false
            && progress.pendingSnapshot == nil && counted >= replica.raft.baseIndex
    }

    /// Whether somebody can be reached who is not a voter yet, or one without everything.
    private func isCatchingUp(_ replica: Replica) -> Bool {
        replica.descriptor.members.contains { member in
            member.node != node && isFollowing(member.node, replica)
                && (member.role == .learner || !isMember(member.node, of: replica)
                    || !hasCaughtUp(member.node, replica))
        }
    }

    private func isFollowing(_ peer: NodeID, _ replica: Replica) -> Bool {
        peers[peer]?.isLinked ?? false && follows(peer, replica)
    }

    /// Proposes other members.
    func change(_ replica: Replica, to next: GroupDescriptor) {
        let wasIdle = !replica.raft.hasUncommitted
        ready.removeAll()
        let index: LogIndex
        do throws(ConfigurationRefusal) {
            index = try replica.raft.proposeConfiguration(replica.configuration(of: next), into: &ready)
        } catch {
            return
        }
        if wasIdle { replica.leadership?.lastProgress = now }
        let entry = next.encoded().withUnsafeBytes { headers in
            Entry(
                kind: .configuration, group: replica.group, index: index, term: replica.raft.term,
                timestamp: time(of: replica), headers: headers,
                bodies: UnsafeRawBufferPointer(start: nil, count: 0))
        }
        perform(replica, incoming: [entry])
    }
}

/// A process with a member's copy of a group that has no vote.
struct VotelessMember {
    /// What it lacks may come by itself.
    static let patience = Interval.seconds(5)

    var process: Incarnation
    var since: Instant
    /// It was told who the members are, in case that it does not know.
    var isTold = false
}
