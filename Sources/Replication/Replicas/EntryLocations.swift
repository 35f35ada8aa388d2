package import LogStore
package import Primitives

/// Where the entries of one group's log lie in the node log: all behind the base, and those at or below it that the
/// queue still needs.
package struct EntryLocations {
    /// What the newest snapshot covers.
    package private(set) var base: LogIndex
    /// At or below `base`, ascending, with gaps.
    private var retained: [EntryLocation]
    /// From `base` + 1 on, contiguous up to the last durable entry.
    private var places: [EntryLocation]
    /// Bytes of all entries here.
    package private(set) var byteCount: Int

    package init(base: LogIndex = .zero, retained: [EntryLocation] = [], entries: [EntryLocation] = []) {
        self.base = base
        self.retained = retained
        self.places = entries
        byteCount = retained.byteCount + entries.byteCount
    }

    /// One past the last index that has a place.
    package var end: LogIndex { base + UInt64(places.count + 1) }
    /// The number of entries here.
    var count: Int { retained.count + places.count }
    /// Entries at or below the base.
    package var retainedCount: Int { retained.count }

    package subscript(index: LogIndex) -> EntryLocation? {
        if index > base { return index < end ? places[Int(index - base) - 1] : nil }
        let place = retained.position(from: index)
        return place < retained.count && retained[place].index == index ? retained[place] : nil
    }

    /// The first entry from `index` on.
    package func first(from index: LogIndex) -> EntryLocation? {
        if index <= base {
            let place = retained.position(from: index)
            if place < retained.count { return retained[place] }
        }
        return self[max(index, base.next)]
    }

    /// Whether the entry is here and nowhere else.
    package func holds(_ location: EntryLocation) -> Bool { self[location.index] == location }

    package func forEach(_ visit: (EntryLocation) -> Void) {
        for location in retained { visit(location) }
        for location in places { visit(location) }
    }

    /// Bytes of the entries in these ranges, ascending and disjoint, with `overhead` more for each entry.
    package func byteCount(in ranges: [ClosedRange<LogIndex>], overhead: Int = 0) -> Int {
        var sum = 0
        for range in ranges {
            var place = retained.position(from: range.lowerBound)
            while place < retained.count, retained[place].index <= range.upperBound {
                sum += Int(retained[place].length) + overhead
                place += 1
            }
            // What is behind the base may not be here yet, although the range goes on.
            let first = max(range.lowerBound, base.next)
            let last = min(range.upperBound, end - 1)
            guard first <= last else { continue }
            sum += overhead * (Int(last - first) + 1)
            for index in first.rawValue...last.rawValue { sum += Int(places[Int(index - base.rawValue) - 1].length) }
        }
        return sum
    }
}

// MARK: - Changes

extension EntryLocations {
    /// Notes a durable entry. Entries become durable in order.
    /// - Returns: false for one that does not fit: it was truncated meanwhile.
    package mutating func append(_ location: EntryLocation) -> Bool {
        guard location.index == end else { return false }
        places.append(location)
        byteCount += Int(location.length)
        return true
    }

    /// Forgets the entries from `index` on; returns them.
    package mutating func truncate(from index: LogIndex) -> [EntryLocation] {
        guard index < end, index > base else { return [] }
        let kept = Int(index - base) - 1
        let dropped = Array(places[kept...])
        places.removeLast(dropped.count)
        byteCount -= dropped.byteCount
        return dropped
    }

    /// A snapshot at `index`, which has a place, is durable: forgets the entries up to it that are not in `live`;
    /// returns them.
    package mutating func compact(through index: LogIndex, live: [ClosedRange<LogIndex>]) -> [EntryLocation] {
        precondition(index > base && index < end, "a snapshot of what is not durable")
        let count = Int(index - base)
        var dropped: [EntryLocation] = []
        var ranges = live[...]
        // In place, because a long backlog retains most of its entries from one snapshot to the next.
        retained += places[..<count]
        var kept = 0
        for place in retained.indices {
            let location = retained[place]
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
        places.removeFirst(count)
        base = index
        byteCount -= dropped.byteCount
        return dropped
    }

    /// A snapshot of another node took the log's place: `live` is what it keeps, the entries behind `index` stay if
    /// they are its continuation. Returns what is forgotten.
    package mutating func install(
        through index: LogIndex, live: [EntryLocation], keepsSuffix: Bool
    ) -> [EntryLocation] {
        precondition(index > base)
        let suffix = keepsSuffix && index < end ? Array(places[Int(index - base)...]) : []
        let kept = Set((live + suffix).map { Place($0) })
        let dropped = (retained + places).filter { !kept.contains(Place($0)) }
        retained = live
        places = suffix
        base = index
        byteCount = live.byteCount + suffix.byteCount
        return dropped
    }

    /// A copy of the entry became durable.
    /// - Returns: false when the entry is not where the copy was made from.
    package mutating func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        guard holds(location), copy.index == location.index, copy.term == location.term else { return false }
        if location.index > base {
            places[Int(location.index - base) - 1] = copy
        } else {
            retained[retained.position(from: location.index)] = copy
        }
        return true
    }

    /// An entry at or below the base that the machine needs and that was missing.
    package mutating func retain(_ location: EntryLocation) {
        precondition(location.index <= base)
        retained.insert(location, at: retained.position(from: location.index))
        byteCount += Int(location.length)
    }

    private struct Place: Hashable {
        var segment: UInt32
        var offset: UInt32

        init(_ location: EntryLocation) {
            segment = location.segment
            offset = location.offset
        }
    }
}

extension [EntryLocation] {
    /// Of locations ascending by index: the place of this very one.
    func place(of location: EntryLocation) -> Int? {
        let place = position(from: location.index)
        return place < count && self[place] == location ? place : nil
    }

    var byteCount: Int { reduce(0) { $0 + Int($1.length) } }

    /// Returns the position of the first location at or after `index`. The locations are sorted by index.
    func position(from index: LogIndex) -> Int { partitioningIndex { $0.index >= index } }
}
