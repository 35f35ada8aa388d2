import Primitives

/// Rebuilds the state of each group by applying the recovered records in sequence number order.
struct LogReplay {
    private var groups: [GroupID: GroupReplay] = [:]
    private var removedGroupIDs: Set<GroupID> = []
    /// The log truncations and group removals, in write order. Each must be kept while a segment up to `bound` exists,
    /// because that segment may hold deleted records. Compaction can move such records past the one that deletes them.
    private(set) var tombstones: [(item: RecoveredItem, bound: UInt32)] = []
    /// For each Raft group, the newest segment in which the replay has seen one of its records.
    private var highestSegments: [GroupID: UInt32] = [:]
    /// One more than the highest sequence number seen.
    private(set) var nextSequence: UInt64 = 1

    /// - Parameter items: The records in disk order, which differs from sequence order if compaction moved any.
    init(_ items: [RecoveredItem]) {
        let isOrdered = zip(items, items.dropFirst()).allSatisfy { $0.item.sequence <= $1.item.sequence }
        // Two copies of a record share a sequence number. Sort them by disk position, so that the later copy wins.
        let ordered =
            isOrdered
            ? items
            : items.enumerated().sorted {
                ($0.element.item.sequence, $0.offset) < ($1.element.item.sequence, $1.offset)
            }.map(\.element)
        for item in ordered {
            nextSequence = max(nextSequence, item.item.lastSequence + 1)
            let highest = max(highestSegments[item.item.group] ?? 0, item.segment)
            highestSegments[item.item.group] = highest
            if item.item.kind.isTombstone {
                if tombstones.last?.item.item.sequence == item.item.sequence { tombstones.removeLast() }
                tombstones.append((item, highest))
            }
            apply(item)
        }
    }

    private mutating func apply(_ item: RecoveredItem) {
        let group = item.item.group
        switch item.item.kind {
        case .groupRemoved:
            groups[group] = nil
            removedGroupIDs.insert(group)
        case .groupCreated:
            removedGroupIDs.remove(group)
            replay(of: group).apply(item)
        case .entries, .hardState, .configuration, .truncate, .snapshotChunk, .snapshotCurrent:
            // Collect records even for a removed group: a later record may show that the group was created again.
            replay(of: group).apply(item)
        }
    }

    private mutating func replay(of group: GroupID) -> GroupReplay {
        if let existingReplay = groups[group] { return existingReplay }
        let new = GroupReplay()
        groups[group] = new
        return new
    }

    var removedGroups: [GroupID] { removedGroupIDs.sorted() }

    /// Returns the groups by ascending ID, each with its live records.
    /// - Parameters:
    ///   - hasUnidentifiedLoss: Whether records may have been lost without a trace of which groups they belonged to.
    ///   - payload: Reads and verifies a record's payload.
    func recovered(
        hasUnidentifiedLoss: Bool, payload: (RecoveredItem) -> Bytes?
    ) -> [(group: RecoveredGroup, controls: [ControlRecord], evidence: ControlRecord?)] {
        groups.sorted { $0.key < $1.key }.filter { !removedGroupIDs.contains($0.key) }.map { group, replay in
            let created = replay.created.map(payload)
            let configuration = replay.configuration.map(payload)
            let contents = replay.contents(hasUnidentifiedLoss: hasUnidentifiedLoss, payload: payload)
            // A group's creation record may be missing, because the cluster metadata supplies the same parameters.
            let isComplete = configuration != .some(nil) && !contents.hasGap
            let mayVote = !hasUnidentifiedLoss && isComplete
            var recovered = RecoveredGroup(
                group: group, term: replay.term, vote: replay.vote, created: created ?? nil,
                // Empty bytes distinguish a damaged configuration from an absent one.
                configuration: configuration.map { $0 ?? Bytes() }, snapshot: contents.snapshot?.recovered,
                retained: contents.retained, missing: contents.missing, entries: contents.entries,
                damaged: contents.damaged, mayVote: mayVote,
                mayLead: mayVote && contents.damaged.isEmpty && contents.missing.isEmpty)
            // Report the highest index that a damaged group may have lost. If its configuration record is damaged, the
            // caller decides how much of the log to distrust.
            if !hasUnidentifiedLoss && !isComplete { recovered.lostThrough = contents.highestIndex }
            if contents.lacksBeginning { recovered.orphanedEntriesThrough = contents.highestIndex }
            return (recovered, replay.controls + (contents.snapshot?.controls ?? []), contents.evidence)
        }
    }
}
