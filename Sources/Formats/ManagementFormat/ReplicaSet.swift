import Primitives

/// The replicas of a Raft group by node name, as the API reports them.
package struct ReplicaSet: Hashable, Sendable {
    /// The nodes that should have a replica.
    package var members: [String]
    /// The replicas that are not known to have the data yet; nil if there are none.
    package var joining: [String]?
    /// The replicas that stay until the members have the data; nil if there are none.
    package var leaving: [String]?

    package init(members: [String], joining: [String] = [], leaving: [String] = []) {
        self.members = members
        self.joining = joining.isEmpty ? nil : joining
        self.leaving = leaving.isEmpty ? nil : leaving
    }

    /// The number of further failures that the group survives at every step of its current membership change. The group
    /// is weakest before a reliable node has joined, or after a reliable node has left.
    package func failures(reliable: Set<String>) -> Int {
        let (joining, leaving) = (joining ?? [], leaving ?? [])
        let all = members + leaving
        let weakest = [joining, leaving].map { changing in
            all.filter { !changing.contains($0) || !reliable.contains($0) }
        }
        return max(0, weakest.map { $0.count(where: reliable.contains) - majority(of: $0.count) }.min() ?? 0)
    }
}
