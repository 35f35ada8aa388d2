package import LogStore
package import Primitives

/// The locations of one group's entries in the node log: all durable entries after `base`, and the live entries at or
/// below it, which the state machine still needs.
package struct EntryLocations {
    /// The last index that the newest snapshot covers.
    package private(set) var base: LogIndex
    /// The locations of the entries that the snapshot covers but that are still needed, ascending, with gaps.
    private var retained: [EntryLocation]
    /// The locations of the entries after the snapshot, contiguous up to the last durable entry.
    private var tail: [EntryLocation]
    /// The total size of the entries, including those kept below the snapshot index.
    package private(set) var byteCount: Int

    package init(base: LogIndex = .zero, retained: [EntryLocation] = [], entries: [EntryLocation] = []) {
        self.base = base
        self.retained = retained
        self.tail = entries
        byteCount = retained.byteCount + entries.byteCount
    }

    /// One past the last durable index.
    package var end: LogIndex { base + UInt64(tail.count + 1) }
    var count: Int { retained.count + tail.count }
    /// The number of entries that are kept although the snapshot covers them.
    package var retainedCount: Int { retained.count }

    package subscript(index: LogIndex) -> EntryLocation? {
        if index > base { return index < end ? tail[Int(index - base) - 1] : nil }
        let offsetInRetained = retained.position(from: index)
        return offsetInRetained < retained.count && retained[offsetInRetained].index == index
            ? retained[offsetInRetained] : nil
    }

    package func first(from index: LogIndex) -> EntryLocation? {
        if index <= base {
            let offsetInRetained = retained.position(from: index)
            if offsetInRetained < retained.count { return retained[offsetInRetained] }
        }
        return self[max(index, base.next)]
    }

    package func holds(_ location: EntryLocation) -> Bool { self[location.index] == location }

    package func forEach(_ visit: (EntryLocation) -> Void) {
        for location in retained { visit(location) }
        for location in tail { visit(location) }
    }

    /// Returns the size of the entries in `ranges` (ascending and disjoint), plus `overhead` per entry.
    package func byteCount(in ranges: [ClosedRange<LogIndex>], overhead: Int = 0) -> Int {
        var sum = 0
        for range in ranges {
            var offsetInRetained = retained.position(from: range.lowerBound)
            while offsetInRetained < retained.count, retained[offsetInRetained].index <= range.upperBound {
                sum += Int(retained[offsetInRetained].length) + overhead
                offsetInRetained += 1
            }
            // The range may extend past the last durable entry, so clamp it.
            let first = max(range.lowerBound, base.next)
            let last = min(range.upperBound, end - 1)
            guard first <= last else { continue }
            sum += overhead * (Int(last - first) + 1)
            for index in first.rawValue...last.rawValue { sum += Int(tail[Int(index - base.rawValue) - 1].length) }
        }
        return sum
    }
}

// MARK: - Changes

extension EntryLocations {
    /// Records the location of a durable entry. Entries become durable in order.
    /// - Returns: false if the entry's index is not `end`, which can happen after a truncation.
    package mutating func append(_ location: EntryLocation) -> Bool {
        guard location.index == end else { return false }
        tail.append(location)
        byteCount += Int(location.length)
        return true
    }

    /// Frees the spare capacity of a short log. Copying a long one each time that it becomes idle would cost too much.
    mutating func releaseSpareCapacity() {
        if tail.count <= 64 && tail.capacity > tail.count { tail = tail.map(\.self) }
        if retained.isEmpty { retained = [] }
    }

    package mutating func truncate(from index: LogIndex) -> [EntryLocation] {
        guard index < end, index > base else { return [] }
        let kept = Int(index - base) - 1
        let dropped = Array(tail[kept...])
        tail.removeLast(dropped.count)
        byteCount -= dropped.byteCount
        return dropped
    }

    /// Advances `base` to a durable snapshot at `index`, whose entry must be durable too. Removes and returns the
    /// locations up to `index` that are not in `live`.
    package mutating func compact(through index: LogIndex, live: [ClosedRange<LogIndex>]) -> [EntryLocation] {
        precondition(index > base && index < end, "a snapshot of what is not durable")
        let count = Int(index - base)
        var dropped: [EntryLocation] = []
        var ranges = live[...]
        // Filter in place, because a queue with a long backlog keeps most entries from one snapshot to the next.
        retained += tail[..<count]
        var kept = 0
        for offsetInRetained in retained.indices {
            let location = retained[offsetInRetained]
            while let range = ranges.first, range.upperBound < location.index { ranges = ranges.dropFirst() }
            guard ranges.first?.contains(location.index) ?? false else {
                dropped.append(location)
                continue
            }
            retained[kept] = location
            kept += 1
        }
        retained.removeLast(dropped.count)
        if retained.capacity > 4 * retained.count + 1_024 { retained = retained.map(\.self) }
        tail.removeFirst(count)
        base = index
        byteCount -= dropped.byteCount
        return dropped
    }

    /// Replaces the log with a snapshot from another node and its `live` entries. The entries after `index` are kept if
    /// `keepsSuffix` is set. Returns the dropped locations.
    package mutating func install(
        through index: LogIndex, live: [EntryLocation], keepsSuffix: Bool
    ) -> [EntryLocation] {
        precondition(index > base)
        let suffix = keepsSuffix && index < end ? Array(tail[Int(index - base)...]) : []
        let kept = Set((live + suffix).map { DiskPosition($0) })
        let dropped = (retained + tail).filter { !kept.contains(DiskPosition($0)) }
        retained = live
        tail = suffix
        base = index
        byteCount = live.byteCount + suffix.byteCount
        return dropped
    }

    /// Updates an entry's location after it was copied on disk.
    /// - Returns: false if the entry is no longer at `location`, or `copy` is a different entry.
    package mutating func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        guard holds(location), copy.index == location.index, copy.term == location.term else { return false }
        if location.index > base {
            tail[Int(location.index - base) - 1] = copy
        } else {
            retained[retained.position(from: location.index)] = copy
        }
        return true
    }

    /// Adds the location of a repaired entry at or below the snapshot index. The state machine still needs the entry.
    package mutating func retain(_ location: EntryLocation) {
        precondition(location.index <= base)
        retained.insert(location, at: retained.position(from: location.index))
        byteCount += Int(location.length)
    }

    private struct DiskPosition: Hashable {
        var segment: UInt32
        var offset: UInt32

        init(_ location: EntryLocation) {
            segment = location.segment
            offset = location.offset
        }
    }
}

extension [EntryLocation] {
    /// Returns the position of exactly this location. The locations are sorted by index.
    func position(of location: EntryLocation) -> Int? {
        let offsetInRetained = position(from: location.index)
        return offsetInRetained < count && self[offsetInRetained] == location ? offsetInRetained : nil
    }

    var byteCount: Int { reduce(0) { $0 + Int($1.length) } }

    /// Returns the position of the first location at or after `index`. The locations are sorted by index.
    func position(from index: LogIndex) -> Int { partitioningIndex { $0.index >= index } }
}
