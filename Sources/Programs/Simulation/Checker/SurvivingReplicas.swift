import LogStore
import Primitives
import Replication

/// The logs that remain after the permanent loss of a majority. They tell the checker which entries may be gone.
struct SurvivingReplicas {
    struct SurvivingReplica {
        var node: NodeID
        var found: RecoveredGroup
        var losses: GroupLosses

        /// The last term and index, by which elections compare logs.
        var end: (Term, LogIndex) { (losses.lastTerm, losses.lastIndex) }
    }

    let survivors: [NodeID]
    private var replicas: [GroupID: [SurvivingReplica]] = [:]
    /// Every surviving log of each group, including those of replicas that cannot vote.
    private var groups: [GroupID: [RecoveredGroup]] = [:]
    private var entries: Set<EntryID> = []

    /// Whether a surviving disk is an older copy, so that every group may have lost entries.
    private let hasOlderCopy: Bool
    /// Whether every node runs on an older copy, and no disk is lost.
    private let isRestoredCluster: Bool

    init(_ directories: [(node: NodeID, contents: DirectoryContents)], lost: Set<NodeID>, hasOlderCopy: Bool = false) {
        self.hasOlderCopy = hasOlderCopy
        isRestoredCluster = hasOlderCopy && lost.isEmpty
        survivors = directories.map(\.node)
        for (node, contents) in directories {
            for group in contents.groups.map(\.recovered) {
                groups[group.group, default: []].append(group)
                for entry in group.retained + group.entries {
                    entries.insert(EntryID(group: group.group, index: entry.index, term: entry.term))
                }
                guard let losses = GroupLosses(group, directoryID: contents.directoryID, lost: lost) else { continue }
                replicas[group.group, default: []].append(SurvivingReplica(node: node, found: group, losses: losses))
            }
        }
    }

    /// Whether some replica has lost the majority of its configuration, or no replica has survived. A member that had
    /// not created its replica yet starts with an empty log.
    func isBroken(_ group: GroupID) -> Bool {
        hasOlderCopy || replicas[group]?.contains { $0.losses.quorumState != .keepsQuorum } ?? (groups[group] == nil)
    }

    func has(_ name: EntryID) -> Bool { entries.contains(name) }

    /// The undamaged replica with the most up-to-date log. It has every committed entry that the others have.
    func longest(of group: GroupID) -> SurvivingReplica? {
        replicas[group]?.filter { $0.losses.quorumState != .isDamaged }.max { $0.end < $1.end }
    }

    /// Whether the replica with the longest log can get the votes that it needs.
    func canRecover(_ group: GroupID) -> Bool {
        guard let longest = longest(of: group) else { return false }
        let undamaged = replicas[group]?.filter { $0.losses.quorumState != .isDamaged }.map(\.node) ?? []
        let availableVotes = longest.losses.survivors.count { undamaged.contains($0) }
        // A recovered group needs the votes of all of its survivors.
        return longest.losses.quorumState == .needsRecovery
            ? availableVotes == longest.losses.survivors.count : availableVotes > longest.losses.members.count / 2
    }

    /// The number of committed entries in the longest log. If no replica can lead, any surviving log counts.
    func count(of committed: [Committed], in group: GroupID) -> Int {
        let logs = longestCopy(of: group).map { [$0] } ?? longest(of: group).map { [$0.found] } ?? groups[group] ?? []
        return logs.map { count(of: committed, in: $0) }.max() ?? 0
    }

    /// The most up-to-date log of a restored cluster. If it lacks a committed entry of another copy, that entry was
    /// committed after all copies were taken.
    private func longestCopy(of group: GroupID) -> RecoveredGroup? {
        func end(_ found: RecoveredGroup) -> (Term, LogIndex) {
            found.usableEntries.last.map { ($0.term, $0.index) }
                ?? (found.snapshot?.term ?? .zero, found.snapshot?.index ?? .zero)
        }
        return isRestoredCluster ? groups[group]?.max { end($0) < end($1) } : nil
    }

    private func count(of committed: [Committed], in found: RecoveredGroup) -> Int {
        var count = min(Int(found.snapshot?.index.rawValue ?? 0), committed.count)
        for entry in found.usableEntries {
            guard count < committed.count, committed[count].term == entry.term else { break }
            count += 1
        }
        return count
    }
}
