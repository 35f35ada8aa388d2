import Primitives

/// The unacknowledged deliveries of one channel, by delivery tag. Tags start at 1.
///
/// A tag identifies a source (a subscription's slot) and the queue's delivery number. Tags are consecutive, so a tag is
/// an index; acknowledged ones stay as gaps until everything before them is acknowledged too. When most of the ring is
/// gaps, the remaining deliveries move to a list that is searched by tag. Memory is therefore proportional to the
/// deliveries that the client has not acknowledged, however old they are.
package struct UnackedRing: Sendable {
    private struct Item: Sendable {
        /// A subscription's slot, or one of the special values below.
        var source: UInt32
        /// The time of delivery, in a unit that the caller chooses.
        var time: UInt32
        var number: UInt64

        /// Whether an acknowledgement of the tag is an error.
        var isAcknowledged: Bool { source & UnackedRing.held != 0 }
    }

    /// A flag in `source`: an uncommitted transaction has acknowledged the delivery.
    private static let held: UInt32 = 1 << 31
    /// Marks a delivery that is acknowledged or needs no acknowledgement.
    private static let gap = UInt32.max
    /// Replaces the source of a delivery that has timed out. Acknowledging its tag is valid and has no effect.
    package static let expired: UInt32 = (UInt32.max >> 1) - 1

    /// The ring is not compacted below this length.
    private static let minCompaction = 1_024

    /// The deliveries from the tag `firstTag` on.
    private var items = Ring<Item>()
    private var firstTag: UInt64 = 1
    /// Deliveries that were moved out of `items`, by ascending tag. All tags are below `firstTag`.
    private var compactedItems = Ring<(tag: UInt64, item: Item)>()
    /// The length of `items` at which its gaps are counted next.
    private var nextCompaction = UnackedRing.minCompaction
    /// The tags that the open transaction has acknowledged.
    private(set) var heldTags: [UInt64] = []
    /// Every tag up to this one is acknowledged, so a `multiple` acknowledgement can start after it.
    private var acknowledgedThrough: UInt64 = 0
    package private(set) var count = 0

    package init() {}

    package var next: UInt64 { firstTag + UInt64(items.count) }

    /// How many items take up memory, gaps included.
    package var storedCount: Int { items.count + compactedItems.count }

    /// Uses up a tag for a delivery that needs no acknowledgement.
    package mutating func skip() -> UInt64 {
        let tag = next
        if items.isEmpty {
            firstTag += 1
        } else {
            items.append(Item(source: UnackedRing.gap, time: 0, number: 0))
            if items.count >= nextCompaction { compact() }
        }
        return tag
    }

    /// Gives the delivery `number` of `source` the next tag.
    package mutating func append(source: UInt32, number: UInt64, time: UInt32 = 0) -> UInt64 {
        let tag = next
        items.append(Item(source: source, time: time, number: number))
        count += 1
        if items.count >= nextCompaction { compact() }
        return tag
    }

    /// Removes `tag`, or with `multiple` all tags up to it (every tag for 0). Emits the deliveries as runs of
    /// consecutive numbers of one source, oldest first.
    /// - Parameter isHeld: whether `restoreHeld` can restore the deliveries until `dropHeld` is called.
    /// - Returns: false, without removing anything, if the tag is not outstanding.
    package mutating func take(
        tag: UInt64, multiple: Bool, isHeld: Bool = false,
        _ emit: (_ source: UInt32, _ numbers: ClosedRange<UInt64>) -> Void
    ) -> Bool {
        let isAll = multiple && tag == 0
        guard isAll || isOutstanding(tag) else { return false }
        let end = isAll ? next : tag + 1
        takeRuns(from: multiple ? acknowledgedThrough + 1 : tag, before: end, of: nil, isHeld, emit)
        if multiple { acknowledgedThrough = end - 1 }
        return true
    }

    /// Removes the outstanding deliveries in a range of tags, optionally only those of one source.
    package mutating func take(
        tags: ClosedRange<UInt64>, of source: UInt32?, isHeld: Bool = false,
        _ emit: (_ source: UInt32, _ numbers: ClosedRange<UInt64>) -> Void
    ) {
        guard tags.lowerBound < next else { return }
        takeRuns(from: tags.lowerBound, before: min(tags.upperBound, next - 1) + 1, of: source, isHeld, emit)
    }

    package func source(of tag: UInt64) -> UInt32? { isOutstanding(tag) ? self[held: tag] : nil }

    package func hasOutstanding(in tags: ClosedRange<UInt64>) -> Bool {
        let end = min(tags.upperBound, next - 1) + 1
        guard tags.lowerBound < end else { return false }
        return (compactedIndex(of: tags.lowerBound)..<compactedIndex(of: end)).contains {
            !compactedItems[$0].item.isAcknowledged
        }
            || (max(tags.lowerBound, firstTag)..<max(end, firstTag)).contains {
                !items[Int($0 - firstTag)].isAcknowledged
            }
    }

    /// Whether the open transaction has acknowledged the delivery.
    func isHeld(_ tag: UInt64) -> Bool {
        storedSource(of: tag).map { $0 != UnackedRing.gap && $0 & UnackedRing.held != 0 } ?? false
    }

    /// Whether the delivery is outstanding or held, and has not timed out.
    func isLive(_ tag: UInt64) -> Bool {
        storedSource(of: tag).map { $0 != UnackedRing.gap && $0 & ~UnackedRing.held != UnackedRing.expired } ?? false
    }

    /// Returns the tags of a source's outstanding and held deliveries, in ascending order.
    func tags(of source: UInt32) -> [UInt64] { tags { found, _ in found == source } }

    func tags(where isIncluded: (_ source: UInt32, _ number: UInt64) -> Bool) -> [UInt64] {
        func includes(_ item: Item) -> Bool { isIncluded(item.source & ~UnackedRing.held, item.number) }
        return (0..<compactedItems.count).filter { includes(compactedItems[$0].item) }.map { compactedItems[$0].tag }
            + (0..<items.count).filter { includes(items[$0]) }.map { firstTag + UInt64($0) }
    }

    package mutating func takeAll(_ emit: (_ source: UInt32, _ numbers: ClosedRange<UInt64>) -> Void) {
        _ = take(tag: 0, multiple: true, emit)
    }

    /// Makes everything that was taken with `isHeld` outstanding again.
    package mutating func restoreHeld() {
        for tag in heldTags {
            invariant(isHeld(tag), "a rollback restores each delivery once")
            self[held: tag] &= ~UnackedRing.held
            if self[held: tag] != UnackedRing.expired { count += 1 }
            acknowledgedThrough = min(acknowledgedThrough, tag - 1)
        }
        heldTags = []
    }

    /// Permanently removes the deliveries that were taken with `isHeld`.
    package mutating func dropHeld() {
        for tag in heldTags { self[held: tag] = UnackedRing.gap }
        heldTags.removeAll(keepingCapacity: heldTags.capacity <= UnackedRing.minCompaction)
        dropGaps()
    }

    /// Marks overdue deliveries as expired and emits them. Times may wrap around.
    /// - Parameters:
    ///   - least: the minimum age of an overdue delivery.
    ///   - isOverdue: decides whether a delivery of this source and age has timed out.
    package mutating func expire(
        now: UInt32, least: UInt32, _ isOverdue: (_ source: UInt32, _ age: UInt32) -> Bool,
        _ emit: (_ source: UInt32, _ number: UInt64) -> Void
    ) {
        for position in 0..<storedCount {
            let index = position - compactedItems.count
            let item = index < 0 ? compactedItems[position].item : items[index]
            // Gaps have no time.
            if item.isAcknowledged || item.source == UnackedRing.expired { continue }
            let age = now &- item.time
            guard age >= least else { return }
            guard isOverdue(item.source, age) else { continue }
            if index < 0 {
                compactedItems[position].item.source = UnackedRing.expired
            } else {
                items[index].source = UnackedRing.expired
            }
            count -= 1
            emit(item.source, item.number)
        }
    }
}

extension UnackedRing {
    /// Collects consecutive numbers of one source.
    private struct OpenRun {
        var source = UnackedRing.gap
        var first: UInt64 = 0
        var last: UInt64 = 0

        @inline(__always)
        mutating func add(_ item: Item, _ emit: (UInt32, ClosedRange<UInt64>) -> Void) {
            if item.source != source || item.number != last + 1 {
                finish(emit)
                source = item.source
                first = item.number
            }
            last = item.number
        }

        @inline(__always)
        func finish(_ emit: (UInt32, ClosedRange<UInt64>) -> Void) {
            if source != UnackedRing.gap { emit(source, first...last) }
        }
    }

    @inline(__always)
    private func isOutstanding(_ tag: UInt64) -> Bool {
        if tag >= firstTag { return tag < next && !items[Int(tag - firstTag)].isAcknowledged }
        let index = compactedIndex(of: tag)
        return index < compactedItems.count && compactedItems[index].tag == tag
            && !compactedItems[index].item.isAcknowledged
    }

    private func storedSource(of tag: UInt64) -> UInt32? {
        if tag >= firstTag { return tag < next ? items[Int(tag - firstTag)].source : nil }
        let index = compactedIndex(of: tag)
        return index < compactedItems.count && compactedItems[index].tag == tag
            ? compactedItems[index].item.source : nil
    }

    private func compactedIndex(of tag: UInt64) -> Int {
        var low = 0
        var high = compactedItems.count
        while low < high {
            let middle = (low + high) / 2
            if compactedItems[middle].tag < tag { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The source field of a tag that is stored.
    private subscript(held tag: UInt64) -> UInt32 {
        get {
            tag >= firstTag ? items[Int(tag - firstTag)].source : compactedItems[compactedIndex(of: tag)].item.source
        }
        set {
            guard tag < firstTag else { return items[Int(tag - firstTag)].source = newValue }
            let index = compactedIndex(of: tag)
            precondition(compactedItems[index].tag == tag, "a held delivery is never dropped")
            compactedItems[index].item.source = newValue
        }
    }

    @inline(__always)
    private mutating func takeRuns(
        from first: UInt64, before end: UInt64, of sourceFilter: UInt32?, _ isHeld: Bool,
        _ emit: (UInt32, ClosedRange<UInt64>) -> Void
    ) {
        var run = OpenRun()
        if first < firstTag && !compactedItems.isEmpty {
            for index in compactedIndex(of: first)..<compactedIndex(of: end)
            where !compactedItems[index].item.isAcknowledged {
                let (tag, item) = compactedItems[index]
                guard sourceFilter == nil || item.source == sourceFilter else { continue }
                let source = markAcknowledged(item, tag: tag, isHeld)
                compactedItems[index].item.source = source
                run.add(item, emit)
            }
        }
        for index in Int(max(first, firstTag) - firstTag)..<Int(max(end, firstTag) - firstTag) {
            let item = items[index]
            guard !item.isAcknowledged, sourceFilter == nil || item.source == sourceFilter else { continue }
            let source = markAcknowledged(item, tag: firstTag &+ UInt64(truncatingIfNeeded: index), isHeld)
            items[index].source = source
            run.add(item, emit)
        }
        run.finish(emit)
        invariant(count >= 0 && count <= storedCount, "every unacknowledged delivery is stored")
        dropGaps()
    }

    /// Counts an item as taken, and returns the new value of its source field.
    @inline(__always)
    private mutating func markAcknowledged(_ item: Item, tag: UInt64, _ isHeld: Bool) -> UInt32 {
        if item.source != UnackedRing.expired { count -= 1 }
        guard isHeld else { return UnackedRing.gap }
        heldTags.append(tag)
        return item.source | UnackedRing.held
    }

    private mutating func dropGaps() {
        while compactedItems.first?.item.source == UnackedRing.gap { compactedItems.popFirst() }
        while let item = items.first, item.source == UnackedRing.gap {
            items.popFirst()
            firstTag += 1
        }
    }

    /// Empties `items` into `compactedItems` if most of them are gaps. The next check comes after at least as many
    /// deliveries as are stored, so the cost per delivery is constant.
    @inline(never)
    private mutating func compact() {
        let gaps = (0..<items.count).count { items[$0].source == UnackedRing.gap }
        if 2 * gaps > items.count {
            var kept = Ring<(tag: UInt64, item: Item)>()
            for index in 0..<compactedItems.count where compactedItems[index].item.source != UnackedRing.gap {
                kept.append(compactedItems[index])
            }
            for index in 0..<items.count where items[index].source != UnackedRing.gap {
                kept.append((firstTag + UInt64(index), items[index]))
            }
            compactedItems = kept
            firstTag = next
            items.removeAll()
        }
        nextCompaction = max(UnackedRing.minCompaction, 2 * storedCount)
    }
}
