package import LogStore
package import Primitives
import Raft

/// What a store has of a group some of whose members are lost for good, and how the group goes on.
///
/// Where the lost ones were a majority, the others can elect nobody. Their notes then say that lost members do not
/// count any more (`ReplicaNote.losses`): as many of them as leave the survivors a bare majority. So the first election
/// needs every survivor, and by the usual rule of votes the one that knows most leads. The log itself is not touched.
package struct GroupLosses: Sendable {
    /// How the group goes on.
    package enum Prospect: Hashable, Sendable {
        /// The survivors are a majority, and elect as always.
        case goesOn
        /// They are not; with ``GroupLosses/record`` written on each of them they are.
        case needsRecovery
        /// The log here is damaged or in doubt, so this member can neither lead nor vote, and without it there is no
        /// majority.
        case isDamaged
    }

    /// The group.
    package let group: GroupID
    /// Its voters, as far as this store knows; sorted.
    package let members: [NodeID]
    /// Those of them that are left; sorted, this node among them.
    package let survivors: [NodeID]
    /// Of the last entry here.
    package let lastTerm: Term
    /// The last entry here; zero without any.
    package let lastIndex: LogIndex
    /// Known to be committed here: what a snapshot covers. What is behind it is so where a majority had it.
    package let committed: LogIndex
    /// How the group goes on.
    package let prospect: Prospect
    /// What lets the survivors go on, to be written while the node does not run; nil when nothing has to be.
    package let record: LogRecord?

    /// - Parameters:
    ///   - recovered: what the store holds of the group.
    ///   - store: the data directory's identity.
    ///   - lost: the nodes whose data directories are lost for good.
    /// - Returns: nil for a group that none of these nodes votes in, or this store does not.
    package init?(_ recovered: RecoveredGroup, store: StoreID, lost: Set<NodeID>) {
        guard let created = recovered.created, let founding = try? GroupDescriptor(decoding: created),
            !founding.isVolatile
        else { return nil }
        let restored = RestoredLog(recovered)
        let log = TermLog(restored)
        let known = recovered.configuration.map { try? ReplicaNote(decoding: $0) }
        var note = (known ?? ReplicaNote(.none)) ?? ReplicaNote(.everything)
        let configurations = note.configurations(base: restored.snapshotIndex) { log.term(at: $0) }
        let descriptor = (configurations.last?.descriptor ?? founding).after(note.losses)
        // A recovery that is over says nothing any more: its nodes may be back on other directories.
        let inForce = configurations.isEmpty ? [founding] : configurations.suffix(2).map(\.descriptor)
        let named = Set(inForce.flatMap(\.members).map(\.store))
        if !note.losses.contains(where: { named.contains($0.store) }) { note.losses = [] }
        let voters = descriptor.members.filter { $0.role == .voter }
        let left = voters.filter { !lost.contains($0.node) }
        // Who waits for survivors may be told later that another node is lost, too.
        let isTold = !note.losses.isEmpty && !lost.isSubset(of: note.losses.map(\.node))
        guard left.count < voters.count || isTold, left.contains(where: { $0.store == store }) else { return nil }
        group = recovered.group
        members = voters.map(\.node)
        survivors = left.map(\.node)
        lastTerm = log.lastTerm
        lastIndex = restored.lastIndex
        committed = restored.snapshotIndex
        let losses = descriptor.losses(of: lost) ?? []
        guard !losses.isEmpty || isTold else {
            prospect = .goesOn
            record = nil
            return
        }
        // Of earlier losses those count that some configuration still names, or that no store here ever knew.
        note.losses.removeAll { loss in
            loss.store != .whole(of: loss.node) && !descriptor.members.contains { $0.store == loss.store }
        }
        note.losses += losses
        // Nodes that this store does not know as members are not waited for, either.
        let unnamed = lost.filter { node in !note.losses.contains { $0.node == node } }.sorted()
        note.losses += unnamed.map { GroupDescriptor.Member(node: $0, store: .whole(of: $0), role: .learner) }
        let doubted = max(note.doubt.through, recovered.strayThrough)
        let isWhole = restored.mayVote && restored.mayLead && doubted <= restored.snapshotIndex
        prospect = isWhole ? .needsRecovery : .isDamaged
        record = .configuration(group: recovered.group, note.encoded())
    }
}

extension StoreID {
    /// Stands for whatever data directory a node had.
    static func whole(of node: NodeID) -> StoreID { StoreID(high: .max, low: .max - UInt64(node.rawValue)) }
}

extension GroupDescriptor {
    /// What the voters on lost nodes are there for from now on, so that the others are a bare majority; nil when they
    /// are one, or when there are none.
    package func losses(of lost: Set<NodeID>) -> [Member]? {
        let voters = members.filter { $0.role == .voter }
        var gone = voters.filter { lost.contains($0.node) }
        let survivors = voters.count - gone.count
        guard survivors > 0, gone.count >= survivors else { return nil }
        for place in gone.indices.dropLast(survivors - 1) { gone[place].role = .learner }
        return gone
    }

    /// The members, after some were lost for good.
    package func after(_ losses: [Member]) -> GroupDescriptor {
        guard !losses.isEmpty else { return self }
        var next = self
        for place in next.members.indices {
            let member = next.members[place]
            for loss in losses where loss.node == member.node && loss.store == member.store && loss.role == .learner {
                next.members[place].role = .learner
            }
        }
        return next
    }
}
