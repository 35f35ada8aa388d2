import Primitives

/// Rebuilds the state of each group by applying the recovered records in sequence number order.
struct LogReplay {
    private var groups: [GroupID: GroupReplay] = [:]
    private var removed: Set<GroupID> = []
    /// Truncations and removals, by ascending sequence number. `bound` is the highest segment that holds the record or
    /// an older one of its group: an older record that was relocated concurrently may be in a later segment.
    private(set) var tombstones: [(item: RecoveredItem, bound: UInt32)] = []
    /// For each group, the highest segment that holds a record applied so far.
    private var highestSegments: [GroupID: UInt32] = [:]
    /// One more than the highest sequence number seen.
    private(set) var nextSequence: UInt64 = 1

    /// - Parameter items: The items in scan order, which differs from sequence order if records were relocated.
    init(_ items: [RecoveredItem]) {
        let isOrdered = zip(items, items.dropFirst()).allSatisfy { $0.item.sequence <= $1.item.sequence }
        // Break ties by scan order, so that the later of two copies wins even if the sort is not stable.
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
            removed.insert(group)
        case .groupCreated:
            removed.remove(group)
            groups[group, default: GroupReplay()].apply(item)
        case .entries, .hardState, .configuration, .truncate, .snapshotChunk, .snapshotCurrent:
            // Apply these even after a removal: a rewritten creation record follows the new replica's other records.
            groups[group, default: GroupReplay()].apply(item)
        }
    }

    var removedGroups: [GroupID] { removed.sorted() }

    /// Returns the groups by ascending ID, each with its live records.
    /// - Parameters:
    ///   - isIdentityLost: Whether unidentified records may have been lost.
    ///   - payload: Reads and verifies a record's payload.
    func recovered(
        isIdentityLost: Bool, payload: (RecoveredItem) -> Bytes?
    ) -> [(group: RecoveredGroup, controls: [ControlRecord], evidence: ControlRecord?)] {
        groups.filter { !removed.contains($0.key) }.sorted { $0.key < $1.key }.map { group, replay in
            let created = replay.created.map(payload)
            let configuration = replay.configuration.map(payload)
            let contents = replay.contents(isIdentityLost: isIdentityLost, payload: payload)
            // The creation record is not required: without it, the group waits for the same facts from the metadata.
            let isComplete = configuration != .some(nil) && !contents.hasGap
            let mayVote = !isIdentityLost && isComplete
            var recovered = RecoveredGroup(
                group: group, term: replay.term, vote: replay.vote, created: created ?? nil,
                // Empty bytes distinguish a damaged configuration from an absent one.
                configuration: configuration.map { $0 ?? Bytes() }, snapshot: contents.snapshot?.recovered,
                retained: contents.retained, missing: contents.missing, entries: contents.entries,
                damaged: contents.damaged, mayVote: mayVote,
                mayLead: mayVote && contents.damaged.isEmpty && contents.missing.isEmpty)
            // If the configuration is damaged, the caller that decodes it decides how much of the log is in doubt.
            if !isIdentityLost && !isComplete { recovered.lostThrough = contents.highestIndex }
            if contents.lacksBeginning { recovered.strayThrough = contents.highestIndex }
            return (recovered, replay.controls + (contents.snapshot?.controls ?? []), contents.evidence)
        }
    }
}
