package import Primitives
import Raft
import Topology

/// The node's part in who leads the groups.
struct Elections {
    /// Groups without a leader, by when they ask for votes.
    var campaigns = DeadlineQueue<GroupID>()
    var window: CampaignWindow
    var leaderless = LeaderlessGroups()
    /// Who leads the queues that have no replica here.
    var distantLeaders: [GroupID: Shard.DistantLeader] = [:]
    var isDraining = false
    var returns = LeaderReturns()
}

// Leaderships that are handed over while the node goes on: for maintenance, and back to who should have them.
extension Shard {
    /// This node hands its leaderships over and takes none, unless there is nobody else.
    package var isDraining: Bool { elections.isDraining }

    /// Hands every leadership over, and leaves them to others until `revive`. Call again until `ledGroups` is 0 or
    /// patience ends.
    package func handOver(now: Instant) {
        self.now = now
        elections.isDraining = true
        for replica in allReplicas where replica.isLeader { handOver(replica) }
    }

    func handOver(_ replica: Replica) {
        if let successor = bestSuccessor(of: replica) { transfer(replica, to: successor) }
    }

    /// Takes leaderships again after `handOver`.
    package func revive(now: Instant) {
        self.now = now
        guard isDraining else { return }
        elections.isDraining = false
        for replica in allReplicas where replica.knownLeader == nil { scheduleFirstCampaign(replica) }
    }

    /// Groups with other members that this node leads.
    package var ledGroups: Int { allReplicas.count { $0.isLeader && !$0.isAlone } }

    /// The voter that would go on best, of those that are to stay.
    func bestSuccessor(of replica: Replica, among intention: GroupDescriptor? = nil) -> NodeID? {
        let candidates = replica.raft.configuration.voters.filter { voter in
            guard voter != node, isUp(voter), isReachable(voter, of: replica) else { return false }
            return intention.map { $0.member(voter) != nil } ?? true
        }
        // One that has everything and no vote cannot lead.
        let whole = candidates.filter { hasCaughtUp($0, replica) }
        return (whole.isEmpty ? candidates : whole).max {
            (replica.match(of: $0), $1) < (replica.match(of: $1), $0)
        }
    }

    /// Hands a leadership to a member, and goes on leading if nothing comes of it.
    func transfer(_ replica: Replica, to successor: NodeID) {
        guard replica.leadership?.transferEndsAt == nil else { return }
        replica.leadership?.transferEndsAt = now + configuration.transferLimit
        step(replica) { _ = $0.transfer(to: successor, into: &$1) }
        activate(replica)
    }

    func endTransferIfStuck(_ replica: Replica) {
        guard let end = replica.leadership?.transferEndsAt else { return }
        stayActive(replica)
        guard now >= end else { return }
        replica.leadership?.transferEndsAt = nil
        replica.raft.abortTransfer()
        enqueue(replica)
    }

    // MARK: Preferred leaders

    /// Tells the other nodes that this one has come back without having been away: what it should lead goes back to it
    /// as to one that was.
    package func reclaimLeaderships(now: Instant) {
        self.now = now
        // News of no leadership. A release that sees no more in them than that has nothing to do.
        guard topology.isEnabled(.membership) else { return }
        for peer in peerNodes where peers[peer]?.isLinked ?? false {
            peers.outboxes[peer]?.outbox.append(.leadershipNews, group: .topology) { _ in }
        }
    }

    /// A node is heard again, or says that it is back: what it should lead goes back to it when it has settled.
    func awaitLeaderReturn(of peer: NodeID) {
        elections.returns.expect(peer, at: now + configuration.leaderReturnDelay)
    }

    func runLeaderReturns() {
        while let peer = elections.returns.popNode(due: now) {
            let due = groups.filter { replicas[$0].map { isDue($0, for: peer) } ?? false }
            elections.returns.add(due, now: now)
        }
        for group in elections.returns.takeGroups(due: now, pause: configuration.leaderReturnInterval) {
            if let replica = replicas[group] { returnLeadership(of: replica) }
        }
    }

    /// Hands the group to the node that should lead it, if that can be.
    func returnLeadership(of replica: Replica) {
        guard let preferred = topology.queue(group: replica.group)?.preferredLeader, isDue(replica, for: preferred)
        else {
            return
        }
        transfer(replica, to: preferred)
    }

    /// Whether a member should lead, and could at once.
    private func isDue(_ replica: Replica, for peer: NodeID) -> Bool {
        guard peer != node, replica.isServing, !replica.isReconciling, replica.leadership?.transferEndsAt == nil,
            topology.queue(group: replica.group)?.preferredLeader == peer, isUp(peer), isReachable(peer, of: replica),
            replica.raft.configuration.voters.contains(peer)
        else { return false }
        return replica.match(of: peer).rawValue + Shard.closeEnough >= replica.raft.lastIndex.rawValue
    }

    /// Entries that a successor may lack: it gets them within the hand-over.
    private static let closeEnough: UInt64 = 64
}
