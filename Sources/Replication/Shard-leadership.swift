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
    var connectivity = Connectivity()

    var nextHandOver: Instant { min(returns.next, connectivity.nextReview) }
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
        let successor = isDraining ? bestSuccessor(of: replica) : nil
        let isWaiting = isDraining && successor == nil && !reachableVoters(of: replica).isEmpty
        replica.leadership?.awaitsSuccessor = isWaiting
        if isWaiting { stayActive(replica) }
        if let successor { transfer(replica, to: successor) }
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

    /// The other voters that this node hears and is linked with.
    func reachableVoters(of replica: Replica) -> [NodeID] {
        replica.raft.configuration.voters.filter { $0 != node && isUp($0) && isReachable($0, of: replica) }
    }

    /// Whether a follower has said that it could serve at once: it has a vote, no damage and nothing to replay.
    func mayLead(_ follower: NodeID, _ replica: Replica) -> Bool {
        replica.raft.progress(of: follower)?.mayLead ?? false
    }

    /// Returns the voter that could take over best: caught up if possible, then well connected, then with the longest
    /// log.
    ///
    /// - Parameter intention: the group's future members, if only they may be chosen.
    func bestSuccessor(of replica: Replica, among intention: GroupDescriptor? = nil) -> NodeID? {
        let candidates = reachableVoters(of: replica).filter { voter in
            mayLead(voter, replica) && intention.map { $0.member(voter) != nil } ?? true
        }
        let whole = candidates.filter { hasCaughtUp($0, replica) }
        let connectivity = elections.connectivity
        return (whole.isEmpty ? candidates : whole).max {
            (connectivity.advantage(of: $0), replica.match(of: $0), $1)
                < (connectivity.advantage(of: $1), replica.match(of: $1), $0)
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
            let wanted = allReplicas.filter { isPreferred(peer, by: $0) }
            let due = wanted.filter { isDue($0, for: peer) }
            elections.returns.add(due.map(\.group), now: now)
            // The node may still be replaying or catching up.
            if due.count < wanted.count { elections.returns.retry(peer, at: now + Shard.returnRetry) }
        }
        reviewConnectivity()
        for group in elections.returns.takeGroups(due: now, pause: configuration.leaderReturnInterval) {
            guard let replica = replicas[group] else { continue }
            if let voter = betterConnectedVoter(of: replica) {
                transfer(replica, to: voter)
            } else {
                returnLeadership(of: replica)
            }
        }
    }

    private static let returnRetry = Interval.seconds(1)

    /// Hands the group to the node that should lead it, if that can be.
    func returnLeadership(of replica: Replica) {
        guard let preferred = topology.queue(group: replica.group)?.preferredLeader else { return }
        if isDue(replica, for: preferred) {
            transfer(replica, to: preferred)
        } else if isPreferred(preferred, by: replica) {
            elections.returns.retry(preferred, at: now + Shard.returnRetry)
        }
    }

    /// Whether this node leads a queue whose preferred leader is the given reachable voter.
    private func isPreferred(_ peer: NodeID, by replica: Replica) -> Bool {
        replica.isLeader && topology.queue(group: replica.group)?.preferredLeader == peer
            && reachableVoters(of: replica).contains(peer)
    }

    /// Whether the preferred leader could take over at once and would reach as many nodes as this one.
    private func isDue(_ replica: Replica, for peer: NodeID) -> Bool {
        guard replica.isServing, !replica.isReconciling, replica.leadership?.transferEndsAt == nil,
            isPreferred(peer, by: replica), mayLead(peer, replica), elections.connectivity.advantage(of: peer) >= 0
        else { return false }
        return replica.match(of: peer).rawValue + Shard.closeEnough >= replica.raft.lastIndex.rawValue
    }

    /// Entries that a successor may lack: it gets them within the hand-over.
    private static let closeEnough: UInt64 = 64
}
