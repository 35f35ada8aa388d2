package import Primitives
package import Topology

extension Topology {
    /// Omits the nodes that `warren recover` removed from the quorum, unless no node would remain.
    package func voters(among members: [NodeID]) -> [NodeID] {
        let remaining = members.filter { directoryID(of: $0)?.isAwaited != true }
        return remaining.isEmpty ? members : remaining
    }

    /// Whether more than half of the voters among `members` satisfy `isWorking`.
    package func hasMajority(of members: [NodeID], where isWorking: (NodeID) -> Bool) -> Bool {
        let voters = voters(among: members)
        return voters.count(where: isWorking) >= majority(of: voters.count)
    }
}
