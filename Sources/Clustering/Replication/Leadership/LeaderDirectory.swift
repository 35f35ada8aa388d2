package import Primitives
import Raft
import Topology

/// Keeps the nodes' knowledge of who leads each group in agreement.
///
/// Each heartbeat carries a *digest*: a hash of the groups that the sender leads and the receiver follows. A mismatch
/// reveals a leader that has stepped down unnoticed. A leader also announces itself to the nodes without a replica of
/// its queue, because they forward their clients' commands to it.
package final class LeaderDirectory {
    /// How long the digests may differ, as they do during an election, before the nodes compare their groups.
    private static let mismatchTimeout = Interval.milliseconds(250)

    private unowned let shard: Shard
    private var announcedLeaders: [GroupID: (node: NodeID, term: Term)] = [:]
    private var digests = NodeMap<LeadershipDigests>()
    private var mismatches = NodeMap<DigestMismatch>()
    private var haveDigestsChanged = true
    /// By peer and worker shard, the hashes of the groups that this node leads and of those that the peer leads.
    private var workerDigests: [NodeID: [Int: LeadershipDigests]] = [:]

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Announcements

    func announcedLeader(of group: GroupID) -> (node: NodeID, term: Term)? { announcedLeaders[group] }

    func groupDeleted(_ group: GroupID) { announcedLeaders[group] = nil }

    /// Tells the nodes without a replica that this node leads a queue.
    func announce(_ replica: Replica) {
        guard !replica.isVolatile, replica.machine?.servesOtherNodes == true else { return }
        for peer in shard.peerNodes where replica.descriptor.member(peer) == nil { notify(peer, of: [replica]) }
    }

    /// Tells the nodes without a replica that this node has stepped down.
    func withdraw(_ replica: Replica) {
        guard !replica.isVolatile, replica.machine?.servesOtherNodes == true, !shard.planted(.announcementKept) else {
            return
        }
        for peer in shard.peerNodes where replica.descriptor.member(peer) == nil && shard.isLinked(peer) {
            send(.leadershipDenial, leaderships: [(replica.group, replica.raft.term)], to: peer)
        }
    }

    /// Forgets the peer's announcements, because it could now step down unnoticed. It repeats them on reconnecting.
    func peerLinkDown(_ peer: NodeID) {
        for group in announcedLeaders.filter({ $0.value.node == peer }).keys.sorted() { forgetLeader(of: group) }
    }

    private func forgetLeader(of group: GroupID) {
        guard let last = announcedLeaders.removeValue(forKey: group), shard.replicas[group] == nil else { return }
        shard.output.leaderChanges.append((group, nil, last.term))
    }

    func announceAll(to peer: NodeID) {
        shard.idle.record(.announcementDue(peer))
        announce(shard.idle.inUse, to: peer)
    }

    func announce(_ replicas: [Replica], to peer: NodeID) {
        let led = replicas.filter { replica in
            replica.isServing && !replica.isVolatile && replica.machine?.servesOtherNodes == true
                && replica.descriptor.member(peer) == nil
        }
        notify(peer, of: led)
    }

    private func notify(_ peer: NodeID, of led: [Replica]) {
        guard !led.isEmpty, shard.isLinked(peer) else { return }
        send(.leaderAnnouncement, leaderships: led.map { ($0.group, $0.raft.term) }, to: peer)
    }

    func receive(announcement content: Bytes, from node: NodeID) throws(DecodingFailure) {
        // An empty list of leaderships is a request to hand back the groups whose preferred leader is the sender.
        if content.isEmpty { shard.balancer.scheduleLeadershipReturn(of: node) }
        for (group, term) in try Self.decodeLeaderships(content)
        where shard.hosts(group) && !shard.topology.isDeleted(group) {
            if let knownAnnouncement = announcedLeaders[group], knownAnnouncement.term >= term { continue }
            announcedLeaders[group] = (node, term)
            if shard.replicas[group] == nil { shard.output.leaderChanges.append((group, node, term)) }
        }
    }

    // MARK: Digests

    package func takeDigestChange() -> Bool {
        defer { haveDigestsChanged = false }
        return haveDigestsChanged
    }

    /// Returns the hash of the groups that this node leads and the peer follows, to be sent in heartbeats.
    package func digest(for peer: NodeID) -> UInt64 { nodeDigests(for: peer).led }

    func ownDigests(for peer: NodeID) -> LeadershipDigests { digests[peer] ?? LeadershipDigests() }

    func setDigests(_ digests: LeadershipDigests, of worker: Int, for peer: NodeID) {
        workerDigests[peer, default: [:]][worker] = digests
        haveDigestsChanged = true
    }

    private func nodeDigests(for peer: NodeID) -> LeadershipDigests {
        (workerDigests[peer] ?? [:]).values.reduce(ownDigests(for: peer)) {
            LeadershipDigests(led: $0.led ^ $1.led, believed: $0.believed ^ $1.believed)
        }
    }

    /// Checks the hash in a peer's heartbeat against the groups that this node believes the peer to lead. If the
    /// mismatch lasts, the two nodes compare the groups one by one.
    package func receive(digest: UInt64, from node: NodeID) {
        guard let peer = shard.peers[node], !peer.standing.isRetiredDirectory else { return }
        // Comparing leaders group by group visits every replica on both nodes, so wait longer when there are many.
        let size = UInt64(1 + (shard.replicas.count + shard.workers.leaders.replicaCount) / 5_000)
        // The digests differ until the background pass over the idle replicas ends, which takes about seven timeouts.
        let idleFactor: UInt64 = peer.isLinked && shard.campaigns.isRecoveringIdleGroups ? 10 : 1
        let timeout = Self.mismatchTimeout * max(size * idleFactor, peer.isLinked ? 1 : 8)
        let difference = digest ^ nodeDigests(for: node).believed
        if mismatches[node]?.lasts(difference, timeout: timeout, now: shard.now) ?? false {
            compareGroups(with: node)
        }
    }

    func compareGroups(with node: NodeID) {
        shard.workers.enqueue(.digestsDiffer(node))
        if shard.isLinked(node) { return verifyLeaderships(of: node) }
        // The peer link is down, so the peer cannot be asked what it leads. Assume that it has stepped down.
        shard.idle.broadcast(.leadershipDigestMismatch(node))
    }

    private static func digest(_ group: GroupID, _ term: Term) -> UInt64 {
        var hashGenerator = SeededRandom(seed: group.rawValue &* 0x9E37_79B9 ^ term.rawValue)
        return hashGenerator.next()
    }

    /// Records a replica's leader, and updates the digests.
    func setLeader(of replica: Replica, from old: NodeID?, to new: NodeID?) {
        invariant(old == replica.knownLeader, "the digests drop the same leader that was added to them")
        if let old { toggleDigest(replica, leader: old, term: replica.election.term) }
        replica.election.leader = new
        replica.election.term = replica.raft.term
        if let new { toggleDigest(replica, leader: new, term: replica.election.term) }
    }

    private func toggleDigest(_ replica: Replica, leader: NodeID, term: Term) {
        let value = Self.digest(replica.group, term)
        haveDigestsChanged = true
        if leader == shard.node {
            for peer in replica.peers { digests[peer]?.led ^= value }
        } else {
            digests[leader]?.believed ^= value
        }
    }

    /// Adds a group to the hash of the groups that this node leads and `peer` follows, or removes it if present.
    func toggleFollower(_ replica: Replica, _ peer: NodeID) {
        haveDigestsChanged = true
        digests[peer]?.led ^= Self.digest(replica.group, replica.election.term)
    }

    /// Computes the hashes with which heartbeats check that this node and a new peer agree on who leads each group.
    func peerAdded(_ peer: NodeID) {
        (digests[peer], mismatches[peer]) = (LeadershipDigests(), DigestMismatch())
        for replica in shard.allReplicas {
            if replica.knownLeader == peer { toggleDigest(replica, leader: peer, term: replica.election.term) }
            if replica.knownLeader == shard.node && replica.peers.contains(peer) { toggleFollower(replica, peer) }
        }
    }

    func peerRemoved(_ peer: NodeID) { (digests[peer], mismatches[peer]) = (nil, nil) }
    func nodeUp(_ peer: NodeID) { mismatches[peer] = DigestMismatch() }

    private func verifyLeaderships(of node: NodeID) {
        let believed = shard.allReplicas.filter { $0.knownLeader == node }
        send(.leadershipRequest, leaderships: believed.map { ($0.group, $0.election.term) }, to: node)
    }

    /// Checks a peer's list of the groups that it believes this node to lead. Replies with those that this node does
    /// not lead. For a led group missing from the list, sends an append, from which the peer learns the leader.
    func receive(request content: Bytes, from node: NodeID) throws(DecodingFailure) {
        let believed = try Self.decodeLeaderships(content)
        var confirmedGroups: Set<GroupID> = []
        var deniedLeaderships: [(GroupID, Term)] = []
        for (group, term) in believed where shard.hosts(group) {
            if let replica = shard.replicas[group], replica.isLeader, replica.raft.term == term {
                confirmedGroups.insert(group)
            } else {
                deniedLeaderships.append((group, term))
            }
        }
        if !deniedLeaderships.isEmpty { send(.leadershipDenial, leaderships: deniedLeaderships, to: node) }
        for replica in shard.allReplicas where replica.isLeader && shard.replicatesTo(node, replica) {
            // Outdated idle replicas are left to the background pass, so that they do not all wake at once.
            guard !confirmedGroups.contains(replica.group), !shard.idle.isOutdated(replica) else { continue }
            // If an append is already unanswered, leave it to the retransmission timer, so a busy peer is not flooded.
            if replica.raft.awaitsReply(from: node) {
                shard.scheduleSweep(replica)
            } else {
                shard.retransmit(replica, to: node)
            }
        }
    }

    /// Handles a peer's statement that it does not lead these groups in these terms.
    func receive(denial content: Bytes, from node: NodeID) throws(DecodingFailure) {
        for (group, term) in try Self.decodeLeaderships(content) {
            if let knownAnnouncement = announcedLeaders[group], knownAnnouncement.node == node,
                knownAnnouncement.term <= term
            {
                forgetLeader(of: group)
            }
            guard let replica = shard.replicas[group], replica.knownLeader == node, replica.election.term == term else {
                continue
            }
            if !shard.idle.isOutdated(replica) { shard.leaderSuspected(replica) }
        }
    }

    private func send(_ kind: PeerMessageKind, leaderships: [(GroupID, Term)], to peer: NodeID) {
        shard.peers.send(kind, group: .topology, to: peer, sizeHint: 16 * leaderships.count) { writer in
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
