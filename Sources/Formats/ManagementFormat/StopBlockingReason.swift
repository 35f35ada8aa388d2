import Primitives

/// Why a queue or the metadata would have no quorum after a node has stopped.
package enum StopBlockingReason: String, CaseIterable, Sendable {
    /// Enough other members are running, but they cannot take over yet.
    case catchingUp = "catching_up"
    /// Other members are down or drained, or have no leader. They may or may not recover.
    case membersUnavailable = "members_unavailable"
    /// The node is not part of a quorum, so stopping it changes nothing.
    case noQuorum = "no_quorum"
    /// A group of one or two members needs all of them.
    case tooFewMembers = "too_few_members"

    /// Classifies a Raft group that has no quorum without the node.
    ///
    /// - Parameters:
    ///   - members: the number of members that the group is meant to have.
    ///   - others: the number of members other than this node.
    ///   - connected: the number of those other members that this node reaches, and that are not drained.
    package init(members: Int, others: Int, connected: Int, hasLeader: Bool) {
        let quorum = majority(of: members)
        if others < quorum {
            self = .tooFewMembers
        } else if hasLeader {
            self = connected >= quorum ? .catchingUp : .membersUnavailable
        } else {
            self = connected + 1 >= quorum ? .membersUnavailable : .noQuorum
        }
    }
}
