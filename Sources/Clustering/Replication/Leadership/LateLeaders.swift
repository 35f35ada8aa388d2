import NodeTypes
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

    private unowned let shard: ShardContext
    private var lateSince: [NodeID: Instant] = [:]
    /// This node's requests within `period`, oldest first.
    private var sent: [Request] = []
    /// Requests for a leader that was not late here yet.
    private var early: [Request] = []

    init(_ shard: ShardContext) { self.shard = shard }

    var isAnyLate: Bool { !lateSince.isEmpty }

    /// Returns the groups in which other nodes have already asked to give up this leader.
    func set(_ peer: NodeID, isLate: Bool, silence: Interval) -> [GroupID] {
        let now = shard.now
        lateSince[peer] = isLate ? now : nil
        guard isLate else { return [] }
        shard.reports.elections.note(.suspected(peer, .silence(silence), silence: silence), of: nil, at: now)
        defer { early.removeAll { $0.leader == peer } }
        // Only a request from this silence counts.
        return early.filter { $0.leader == peer && now - $0.at <= silence }.map(\.group)
    }

    /// Returns the members of a queue whose leader is late, if they could elect another.
    func members(replacing leader: NodeID, in group: GroupID) -> [NodeID]? {
        guard lateSince[leader] != nil, shard.isUp(leader), shard.topology.isEnabled(.fastElections),
            let members = shard.topology.queue(group: group)?.members, members.count >= 3
        else { return nil }
        return members
    }

    /// Asks the members for an election, and returns whether the limits have allowed that.
    func ask(_ members: [NodeID], toReplace leader: NodeID, in group: GroupID) -> Bool {
        let (now, since) = (shard.now, lateSince[leader] ?? .zero)
        sent.removeAll { now - $0.at >= Self.period }
        let earlier = sent.filter { $0.group == group }
        guard earlier.count < Self.burstLimit, !earlier.contains(where: { $0.leader == leader && $0.at >= since }),
            sent.count < Self.queueLimit * Self.burstLimit, sent.count(where: { $0.at >= since }) < Self.queueLimit
        else { return false }
        sent.append(Request(group: group, leader: leader, at: now))
        for member in members where member != leader && shard.isLinked(member) {
            shard.peers.send(.electionRequest, group: group, to: member) { $0.write(leader.rawValue) }
        }
        return true
    }

    package static func decode(_ content: Bytes) throws(DecodingFailure) -> NodeID {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return NodeID(try reader.read())
        }
    }

    /// Returns the leader to give up; nil if it is not late here yet.
    func receive(electionRequest content: Bytes, group: GroupID) throws(DecodingFailure) -> NodeID? {
        let leader = try Self.decode(content)
        guard lateSince[leader] == nil else { return leader }
        if early.count == Self.queueLimit * Self.burstLimit { early.removeFirst() }
        early.append(Request(group: group, leader: leader, at: shard.now))
        return nil
    }
}
