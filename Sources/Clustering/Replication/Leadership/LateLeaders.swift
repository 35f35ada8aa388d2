import PeerLink
package import Primitives
import Topology

/// Replaces a leader that is late, in the queues whose clients wait for it. It runs on the main shard.
///
/// The node of a waiting client asks the queue's members for an election. Each member that finds the leader late itself
/// stops following it, so it campaigns and votes as after a suspicion. Nothing else treats the leader's node as failed.
package final class LateLeaders {
    private struct Request {
        let group: GroupID
        let leader: NodeID
        let at: Instant
    }

    /// How many queues this node asks for while one peer is late.
    private static let queueLimit = 128
    /// How often this node asks for one queue within `period`.
    private static let burstLimit = 5
    private static let period = Interval.seconds(15)

    private unowned let shard: Shard
    private var lateSince: [NodeID: Instant] = [:]
    /// This node's requests within `period`, oldest first.
    private var sent: [Request] = []
    /// Requests for a leader that was not late here yet.
    private var early: [Request] = []

    init(_ shard: Shard) { self.shard = shard }

    func set(_ peer: NodeID, isLate: Bool, silence: Interval, now: Instant) {
        shard.now = now
        lateSince[peer] = isLate ? now : nil
        guard isLate else { return }
        shard.reports.elections.note(.suspected(peer, .silence(silence), silence: silence), of: nil, at: now)
        // Only a request from this silence counts.
        for request in early where request.leader == peer && now - request.at <= silence { giveUp(request) }
        early.removeAll { $0.leader == peer }
    }

    package func clientWaits(for group: GroupID, now: Instant) {
        guard !lateSince.isEmpty, let leader = shard.leader(of: group).node, let since = lateSince[leader],
            shard.isUp(leader), shard.topology.isEnabled(.fastElections),
            let members = shard.topology.queue(group: group)?.members, members.count >= 3
        else { return }
        shard.now = now
        sent.removeAll { now - $0.at >= Self.period }
        let earlier = sent.filter { $0.group == group }
        guard earlier.count < Self.burstLimit, !earlier.contains(where: { $0.leader == leader && $0.at >= since }),
            sent.count < Self.queueLimit * Self.burstLimit, sent.count(where: { $0.at >= since }) < Self.queueLimit
        else { return }
        let request = Request(group: group, leader: leader, at: now)
        sent.append(request)
        for member in members where member != leader && shard.isLinked(member) {
            shard.peers.outboxes[member]?.outbox.append(.electionRequest, group: group) { $0.write(leader.rawValue) }
        }
        giveUp(request)
    }

    package static func decode(_ content: Bytes) throws(DecodingFailure) -> NodeID {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return NodeID(try reader.read())
        }
    }

    func receive(electionRequest content: Bytes, group: GroupID) throws(DecodingFailure) {
        let leader = try Self.decode(content)
        let request = Request(group: group, leader: leader, at: shard.now)
        guard lateSince[leader] == nil else { return giveUp(request) }
        if early.count == Self.queueLimit * Self.burstLimit { early.removeFirst() }
        early.append(request)
    }

    private func giveUp(_ request: Request) {
        shard.workers.run(for: request.group) { [group = request.group, leader = request.leader] shard in
            guard let replica = shard.replicas[group], replica.knownLeader == leader else { return }
            shard.leaderSuspected(replica)
            shard.campaigns.expedite(group)
        }
    }
}
