import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Primitives
import Replication

/// A member of a quorum queue in RabbitMQ's JSON.
struct MemberView: ResponseCodable {
    private enum CodingKeys: String, CodingKey {
        case node = "Node Name", state = "Raft State", membership = "Membership", last = "Last Log Index",
            written = "Last Written", applied = "Last Applied", commit = "Commit Index", snapshot = "Snapshot Index",
            term = "Term", version = "Machine Version"
    }

    var node: String
    /// `leader`, `follower`, `candidate`, or `noproc` for a member that does not answer.
    var state: String
    var membership = "unknown"
    // The log indexes and the term are nil for a member that does not answer.
    var last: UInt64?
    var written: UInt64?
    var applied: UInt64?
    var commit: UInt64?
    var snapshot: UInt64?
    var term: UInt64?
    var version = 0
}

/// Asks a node for the Raft state of its replica of a queue. The answer is nil if it has no replica.
struct MembersRequest: NodeRequest {
    static let name = "members"

    var group: UInt64

    func answer(_ view: NodeView) async throws -> MemberView? {
        try await view.read { [group] broker in
            let group = GroupID(group)
            let stateAndBase = broker.withShard(of: group) {
                ($0.replicaState(of: group), $0.snapshotIndex(of: group))
            }
            guard case (let replica?, let base) = stateAndBase else { return nil }
            var member = MemberView(
                node: Nodes.name(of: broker.nodeID, in: broker.topology), state: replica.roleName,
                membership: replica.isVoter ? "voter" : "promotable")
            member.last = replica.lastIndex.rawValue
            member.written = replica.durable.rawValue
            member.applied = replica.applied.rawValue
            member.commit = replica.commit.rawValue
            member.snapshot = base.rawValue
            member.term = replica.term.rawValue
            return member
        }
    }
}
