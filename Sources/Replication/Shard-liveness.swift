package import PeerLink
package import Primitives
import Raft
package import Topology

// What the shard makes of the news about other nodes: elections, quorum checks, campaigns, the sweep.
extension Shard {
    // MARK: Verdicts

    /// The data connection to a peer stands; its handshake said who it is, and what its release knows.
    package func linkUp(_ identity: PeerIdentity, knowing level: FeatureLevel = .newest, now: Instant) {
        self.now = now
        let node = identity.node
        guard peers[node] != nil else { return }
        let isSameStore = peers[node]?.store == identity.store
        let isNewProcess = peers[node]?.process != identity.incarnation || !isSameStore
        peers[node]?.store = identity.store
        peers[node]?.process = identity.incarnation
        peers[node]?.featureLevel = level
        peers[node]?.isForeign = false
        peers[node]?.isOverruled = false
        peers[node]?.isLinked = true
        peers[node]?.storeDoubtedUntil = .zero
        considerForeign(node)
        guard !(peers[node]?.isForeign ?? true) else { return }
        beginHistoryExchange(with: node)
        updateConnectivity(newLink: node)
        if isReplaced(identity.store, of: node) {
            stores.nextLook = min(stores.nextLook, now + Shard.storeLookInterval)
        }
        // Whatever the last connection had too much of is gone.
        setBackedUp(node, false, now: now)
        for replica in allReplicas {
            if replica.isLeader { replica.machine?.peerChanged(node, .returned) }
            if isNewProcess && replica.isLeader {
                replica.raft.peerRestarted(node, isSameStore: isSameStore)
                replica.followers.catchUps[node] = nil
            }
            considerMembers(replica)
            guard follows(node, replica) || replica.knownLeader == node else { continue }
            retransmit(replica, to: node)
            if replica.isLeader {
                activate(replica)
            } else if replica.knownLeader == nil && replica.election.campaignAt == nil {
                scheduleFirstCampaign(replica)
            }
        }
        considerStore(of: node)
        considerFeatureLevel()
        askLogEnds(of: node)
        announceLed(to: node)
        topologyPeerLinked(node)
    }

    /// The data connection to a peer is gone; what was on its way may be lost.
    package func linkDown(_ node: NodeID, now: Instant) {
        self.now = now
        guard peers[node] != nil else { return }
        peers[node]?.isLinked = false
        survivors.logEnds[node] = nil
        peers.catchUps[node]?.reset()
        endHistoryExchange(with: node)
        elections.connectivity.forget(node)
        updateConnectivity()
        for replica in allReplicas {
            replica.leadership?.outgoingSnapshot?.partLost(node)
            if replica.isLeader { replica.machine?.peerChanged(node, .linkLost) }
            guard replica.peers.contains(node) || replica.knownLeader == node else { continue }
            replica.leadership?.waitingAppends[node] = nil
            replica.windows[.follower(node)] = nil
            step(replica) { $0.peerReset(node, into: &$1) }
        }
    }

    /// A node is heard: for the first time, again, or as a new process.
    package func nodeUp(_ node: NodeID, _ incarnation: Incarnation, now: Instant) {
        self.now = now
        guard peers[node] != nil else { return }
        let isNewProcess = peers[node]?.incarnation.map { $0 < incarnation } ?? false
        peers[node]?.isUp = true
        peers[node]?.isSuspected = false
        peers[node]?.end = .open
        peers[node]?.incarnation = incarnation
        peers[node]?.mismatch = DigestMismatch()
        awaitLeaderReturn(of: node)
        updateConnectivity()
        for replica in allReplicas {
            if replica.peers.contains(node) || replica.knownLeader == node {
                if isNewProcess && replica.knownLeader == node { leaderSuspected(replica) }
                if replica.knownLeader == nil && replica.election.campaignAt == nil { scheduleFirstCampaign(replica) }
            }
            if replica.isLeader { replica.machine?.peerChanged(node, .returned) }
            considerMembers(replica)
        }
        considerStore(of: node)
    }

    /// A node should lose its leaderships. All groups that it led elect at once, those with recent traffic first.
    /// - Parameter hasEnded: its connections were ended on its side, or it said farewell.
    package func nodeSuspected(_ node: NodeID, hasEnded: Bool = false, now: Instant) {
        self.now = now
        guard peers[node] != nil else { return }
        if hasEnded { peers[node]?.end = .alleged }
        if isUp(node) { peers[node]?.lostAt = now }
        peers[node]?.isUp = false
        peers[node]?.isSuspected = true
        clock.forget(node)
        updateConnectivity()
        awaitReturn(of: node)
        let affected = allReplicas.sorted {
            ($1.election.lastActivity, $0.group) < ($0.election.lastActivity, $1.group)
        }
        for replica in affected {
            if replica.knownLeader == node { leaderSuspected(replica) }
            if replica.isLeader && !hearsMajority(replica) { step(replica) { $0.quorumLost(into: &$1) } }
            if replica.isLeader { replica.machine?.peerChanged(node, .suspected) }
        }
    }

    /// The link to a peer has more data than it can take, or has drained. Appends and deliveries wait meanwhile.
    package func setBackedUp(_ peer: NodeID, _ isBackedUp: Bool, now: Instant) {
        self.now = now
        guard peers[peer]?.isBackedUp ?? isBackedUp != isBackedUp else { return }
        peers[peer]?.isBackedUp = isBackedUp
        for replica in allReplicas where replica.isLeader {
            if replica.peers.contains(peer) { step(replica) { $0.setPaused(peer, isBackedUp, into: &$1) } }
            if !isBackedUp { enqueue(replica) }
        }
    }

    /// This node stood still for so long that others may have replaced it: it drops every leadership it cannot confirm.
    package func nodeStalled(now: Instant) {
        self.now = now
        for replica in allReplicas where replica.isLeader && !replica.isAlone {
            step(replica) { $0.quorumLost(into: &$1) }
        }
    }

    func hearsMajority(_ replica: Replica) -> Bool {
        upVoters(of: replica, among: replica.raft.configuration.voters) >= replica.quorum
    }

    /// How many of these voters are heard, on the stores that they are known with.
    func upVoters(of replica: Replica, among voters: [NodeID]) -> Int {
        voters.count { voter in
            guard voter != node else { return true }
            guard let peer = peers[voter], peer.isUp else { return false }
            return peer.store == nil || isMember(voter, of: replica)
        }
    }

    func leaderSuspected(_ replica: Replica) {
        step(replica) { $0.leaderSuspected(into: &$1) }
    }

    // MARK: Campaigns

    /// A group without a leader at the start of this node, or just created elsewhere: whoever leads gets time to say
    /// so.
    func scheduleFirstCampaign(_ replica: Replica) {
        let place = replica.descriptor.members.firstIndex { $0.node == node } ?? 0
        let preferred = replica.descriptor.members.firstIndex { $0.node == replica.descriptor.preferredLeader } ?? 0
        let count = replica.descriptor.members.count
        let rank = UInt64((place + count - preferred) % count)
        schedule(replica, campaignAfter: configuration.startDelay + configuration.rankStep * rank + jitter())
    }

    /// The leader is gone: rank k of the successors campaigns k steps from now.
    ///
    /// - Parameter hasVoted: somebody who asked for the leadership has this replica's vote, and is given time to win.
    func scheduleCampaign(_ replica: Replica, hasVoted: Bool = false) {
        guard replica.election.attempts == 0 else {
            schedule(replica, campaignAfter: retryDelay(replica))
            return
        }
        let rank = min(UInt64(replica.raft.successorRank), UInt64(replica.descriptor.members.count))
        // Whoever has much to apply before it can serve lets the others go first.
        let courtesy = replica.isCatchingUp || hasVoted ? configuration.rankStep * 4 : .zero
        schedule(replica, campaignAfter: courtesy + (rank == 0 ? .zero : configuration.rankStep * rank + jitter()))
    }

    private func jitter() -> Interval {
        Interval(nanoseconds: random.next(below: max(1, configuration.campaignJitter.nanoseconds)))
    }

    func schedule(_ replica: Replica, campaignAfter delay: Interval) {
        let deadline = now + delay
        replica.election.campaignAt = deadline
        elections.campaigns.insert(replica.group, at: deadline)
    }

    /// When the next group asks for votes.
    var nextCampaign: Instant {
        guard elections.window.isFull else { return elections.campaigns.next }
        return min(
            max(elections.campaigns.next, elections.window.nextEnd),
            replicas[.topology]?.election.campaignAt ?? .distantFuture)
    }

    /// How long the others have for an election before a node that is drained takes part.
    private static let drainingCourtesy = Interval.seconds(1)

    func runCampaigns() {
        elections.window.expire(now: now)
        // Without the cluster's metadata nothing else begins.
        if elections.window.isFull, let metadata = replicas[.topology] { runCampaign(metadata) }
        while !elections.window.isFull, let group = elections.campaigns.pop(due: now) {
            if let replica = replicas[group] { runCampaign(replica) }
        }
    }

    /// Asks for votes, if it is time to and there is reason.
    private func runCampaign(_ replica: Replica) {
        guard let deadline = replica.election.campaignAt, deadline <= now else { return }
        replica.election.campaignAt = nil
        guard replica.knownLeader == nil, replica.raft.canCampaign, replica.incomingSnapshot?.install == nil else {
            return
        }
        // The campaign is scheduled again when the directory has been verified.
        guard !stores.histories.isIsolated || replica.peers.isEmpty else { return }
        guard mayGoOnAfterLosses(replica) else {
            return schedule(replica, campaignAfter: configuration.campaignRetry)
        }
        // A node that hands its leaderships over leaves them to others, unless there is nobody else: they may lack what
        // was confirmed last.
        if isDraining, !replica.isAlone, replica.election.attempts == 0 {
            replica.election.attempts = 1
            return schedule(replica, campaignAfter: Shard.drainingCourtesy)
        }
        // Without a majority in sight a campaign is noise; the next node that is heard sets it off.
        guard hearsMajority(replica) else { return }
        replica.election.attempts += 1
        step(replica) { $0.campaign(into: &$1) }
        guard !replica.isLeader else { return }
        let delay = retryDelay(replica)
        elections.window.begin(replica.group, until: now + delay)
        schedule(replica, campaignAfter: delay)
    }

    /// The member that is to lead a new group asks for votes in the tick that creates it: its vote for itself is synced
    /// with the record of the creation.
    func campaignAtOnce(_ replica: Replica) {
        guard !isDraining, hearsMajority(replica), !stores.histories.isIsolated || replica.peers.isEmpty else {
            return schedule(replica, campaignAfter: .zero)
        }
        replica.election.attempts += 1
        step(replica) { $0.firstCampaign(into: &$1) }
        if !replica.isLeader { schedule(replica, campaignAfter: retryDelay(replica)) }
    }

    /// How long after a campaign without result the next one comes.
    private func retryDelay(_ replica: Replica) -> Interval {
        let step = replica.election.attempts <= 3 ? configuration.rankStep : configuration.campaignRetry
        return step + Interval(nanoseconds: random.next(below: step.nanoseconds))
    }

    // MARK: The sweep over active groups

    func sweep() {
        for group in agenda.sweep.take(due: now) {
            guard let replica = replicas[group] else { continue }
            replica.listed.isActive = false
            if let leadership = replica.leadership { sweepLeader(replica, leadership) }
            considerSnapshot(replica)
            if !replica.damaged.isEmpty {
                askForRepair(replica)
                considerCaretaking(replica)
            }
            awaitCertainty(replica)
            if replica.snapshots.isNeeded { renewSnapshot(replica) }
        }
    }

    private func sweepLeader(_ replica: Replica, _ leadership: Leadership) {
        endTransferIfStuck(replica)
        if leadership.awaitsSuccessor { handOver(replica) }
        tellVoteless(replica)
        if replica.raft.needsCommitBroadcast { step(replica) { $0.broadcastCommit(into: &$1) } }
        if replica.raft.hasUncommitted || replica.raft.hasPendingReads {
            stayActive(replica)
            // Nobody could do better than a voter that is alone with a slow disk.
            guard now - leadership.lastProgress < configuration.stallLimit || replica.isAlone else {
                step(replica) { $0.quorumLost(into: &$1) }
                return
            }
        }
        if replica.isReconciling {
            stayActive(replica)
            enqueue(replica)
        }
        for peer in replica.peers where peers[peer]?.isLinked ?? false && follows(peer, replica) {
            guard replica.raft.awaitsReply(from: peer) else {
                replica.followers.heard[peer] = nil
                continue
            }
            stayActive(replica)
            // While the link is backed up, what was sent may not have left.
            guard let heard = replica.followers.heard[peer], !(peers[peer]?.isBackedUp ?? false) else {
                replica.followers.heard[peer] = now
                continue
            }
            if now - heard >= configuration.retransmitAfter {
                replica.followers.heard[peer] = now
                retransmit(replica, to: peer)
            }
        }
    }

    func stayActive(_ replica: Replica) {
        guard !replica.listed.isActive else { return }
        replica.listed.isActive = true
        agenda.sweep.add(replica.group, by: now + configuration.sweepInterval)
    }

    // MARK: Digests

    /// The digest to put into heartbeats to a peer: over the groups that this node leads and the peer follows.
    package func ledDigest(for peer: NodeID) -> UInt64 { peers[peer]?.ledDigest ?? 0 }

    /// How long two digests may differ before they are compared group by group: leadership may just be changing.
    private static let mismatchPatience = Interval.milliseconds(250)

    /// A peer's heartbeat carried this digest of the groups it leads with this node as a member. When it differs from
    /// what is believed here for a while, the groups are compared one by one: a leadership that ended unheard is found
    /// although its node lives.
    package func received(digest: UInt64, from node: NodeID, now: Instant) {
        self.now = now
        guard let peer = peers[node], !peer.isForeign else { return }
        let patience = peer.isLinked ? Shard.mismatchPatience : Shard.mismatchPatience * 8
        let isLasting = peers[node]?.mismatch.lasts(digest ^ peer.believedDigest, patience: patience, now: now)
        guard isLasting ?? false else { return }
        if peer.isLinked { return inquire(of: node) }
        // It is heard and cannot be asked. It may have stepped down unheard for want of the same link.
        for replica in allReplicas where replica.knownLeader == node { leaderSuspected(replica) }
    }

    private static func digest(_ group: GroupID, _ term: Term) -> UInt64 {
        var mix = SeededRandom(seed: group.rawValue &* 0x9E37_79B9 ^ term.rawValue)
        return mix.next()
    }

    /// Keeps the digests in step with what is known of the group's leader.
    func setLeader(of replica: Replica, from old: NodeID?, to new: NodeID?) {
        if let old { toggleDigest(replica, leader: old, term: replica.election.term) }
        replica.election.leader = new
        replica.election.term = replica.raft.term
        if let new { toggleDigest(replica, leader: new, term: replica.election.term) }
    }

    private func toggleDigest(_ replica: Replica, leader: NodeID, term: Term) {
        let value = Shard.digest(replica.group, term)
        peers.haveNewDigests = true
        if leader == node {
            for peer in replica.peers { peers[peer]?.ledDigest ^= value }
        } else {
            peers[leader]?.believedDigest ^= value
        }
    }

    /// A follower comes or goes while this node leads.
    func toggleLedDigest(_ replica: Replica, _ peer: NodeID) {
        peers.haveNewDigests = true
        peers[peer]?.ledDigest ^= Shard.digest(replica.group, replica.election.term)
    }

    /// The peer is new here, or leads the group.
    func toggleDigest(of replica: Replica, for peer: NodeID) {
        guard replica.knownLeader == peer else { return toggleLedDigest(replica, peer) }
        peers[peer]?.believedDigest ^= Shard.digest(replica.group, replica.election.term)
    }

    private func inquire(of node: NodeID) {
        let believed = allReplicas.filter { $0.knownLeader == node }
        send(.leadershipInquiry, leaderships: believed.map { ($0.group, $0.election.term) }, to: node)
    }

    /// A peer says whom it follows here: what is not led is denied, what is led and not named is announced.
    func received(inquiry content: Bytes, from node: NodeID) throws(DecodingFailure) {
        let believed = try Shard.decodeLeaderships(content)
        var named: Set<GroupID> = []
        var denied: [(GroupID, Term)] = []
        for (group, term) in believed {
            if let replica = replicas[group], replica.isLeader, replica.raft.term == term {
                named.insert(group)
            } else {
                denied.append((group, term))
            }
        }
        if !denied.isEmpty { send(.leadershipDenial, leaderships: denied, to: node) }
        for replica in allReplicas where replica.isLeader && follows(node, replica) {
            if !named.contains(replica.group) { retransmit(replica, to: node) }
        }
    }

    /// A peer does not lead these groups in these terms.
    func received(denial content: Bytes, from node: NodeID) throws(DecodingFailure) {
        for (group, term) in try Shard.decodeLeaderships(content) {
            guard let replica = replicas[group], replica.knownLeader == node, replica.election.term == term else {
                continue
            }
            leaderSuspected(replica)
        }
    }

    func send(_ kind: PeerMessageKind, leaderships: [(GroupID, Term)], to peer: NodeID) {
        peers.outboxes[peer]?.outbox.append(kind, group: .topology, sizeHint: 16 * leaderships.count) { writer in
            for (group, term) in leaderships {
                writer.write(group.rawValue)
                writer.write(term.rawValue)
            }
        }
    }

    package static func decodeLeaderships(_ content: Bytes) throws(DecodingFailure) -> [(GroupID, Term)] {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var result: [(GroupID, Term)] = []
            while !reader.isAtEnd { result.append((GroupID(try reader.read()), Term(try reader.read()))) }
            return result
        }
    }
}
