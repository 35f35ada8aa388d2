import LogStore
import Primitives
import Replication

/// What is left of the groups when most disks are lost for good: by it the checker knows what may be gone.
struct SurvivingReplicas {
    /// A voter's copy of a group, on a disk that is left.
    struct SurvivingReplica {
        var node: NodeID
        var found: RecoveredGroup
        var losses: GroupLosses

        /// What an election goes by.
        var end: (Term, LogIndex) { (losses.lastTerm, losses.lastIndex) }
    }

    /// The nodes whose disks are left.
    let survivors: [NodeID]
    private var replicas: [GroupID: [SurvivingReplica]] = [:]
    /// What the disks have of each group, be it of use or not.
    private var groups: [GroupID: [RecoveredGroup]] = [:]
    /// All that is left of the logs, whoever has it.
    private var entries: Set<Checker.EntryName> = []

    /// One of the disks that are left is an older copy, so every group may have lost entries.
    private let hasOlderCopy: Bool

    /// - Parameter stores: what a start would find on the disks that are left.
    init(_ stores: [(node: NodeID, contents: StoreContents)], lost: Set<NodeID>, hasOlderCopy: Bool = false) {
        self.hasOlderCopy = hasOlderCopy
        survivors = stores.map(\.node)
        for (node, contents) in stores {
            for group in contents.groups.map(\.recovered) {
                groups[group.group, default: []].append(group)
                for entry in group.retained + group.entries {
                    entries.insert(Checker.EntryName(group: group.group, index: entry.index, term: entry.term))
                }
                guard let losses = GroupLosses(group, store: contents.storeID, lost: lost) else { continue }
                replicas[group.group, default: []].append(SurvivingReplica(node: node, found: group, losses: losses))
            }
        }
    }

    /// Whether some copy of the group has to go on without a majority of the members that it knows, or none is left: a
    /// member that had not begun one begins with nothing.
    func isBroken(_ group: GroupID) -> Bool {
        hasOlderCopy || replicas[group]?.contains { $0.losses.quorumState != .goesOn } ?? (groups[group] == nil)
    }

    func has(_ name: Checker.EntryName) -> Bool { entries.contains(name) }

    /// The copy with the longest log, of those that could lead: it has everything committed that any of them has.
    func longest(of group: GroupID) -> SurvivingReplica? {
        replicas[group]?.filter { $0.losses.quorumState != .isDamaged }.max { $0.end < $1.end }
    }

    /// Whether the longest copy finds those whose votes it needs.
    func canGoOn(_ group: GroupID) -> Bool {
        guard let longest = longest(of: group) else { return false }
        let whole = replicas[group]?.filter { $0.losses.quorumState != .isDamaged }.map(\.node) ?? []
        let heard = longest.losses.survivors.count { whole.contains($0) }
        // After losses the survivors are a bare majority.
        return longest.losses.quorumState == .needsRecovery
            ? heard == longest.losses.survivors.count : heard > longest.losses.members.count / 2
    }

    /// How many of the committed entries the longest copy has. Where none could lead, the others still start with what
    /// they have.
    func count(of committed: [Checker.Committed], in group: GroupID) -> Int {
        let logs = longest(of: group).map { [$0.found] } ?? groups[group] ?? []
        return logs.map { count(of: committed, in: $0) }.max() ?? 0
    }

    private func count(of committed: [Checker.Committed], in found: RecoveredGroup) -> Int {
        var count = min(Int(found.snapshot?.index.rawValue ?? 0), committed.count)
        for entry in found.usableEntries {
            guard count < committed.count, committed[count].term == entry.term else { break }
            count += 1
        }
        return count
    }
}
