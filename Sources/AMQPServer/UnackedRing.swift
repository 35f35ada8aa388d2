import Primitives

/// What was delivered on one channel and not acknowledged, by delivery tag from 1.
///
/// A tag names a delivery source (a slot of the channel's table) and the number that its queue gave the delivery. Tags
/// are consecutive, so a tag is an index; acknowledged ones stay as gaps until everything before them is acknowledged
/// too.
package struct UnackedRing: Sendable {
    private struct Item: Sendable {
        /// A slot, or one of the values below.
        var source: UInt32
        /// When it was delivered, in the unit of whoever calls.
        var time: UInt32
        var number: UInt64

        /// Whether an acknowledgement of the tag is an error.
        var isTaken: Bool { source & UnackedRing.held != 0 }
    }

    /// Set in a source whose delivery was acknowledged by a transaction that is not committed.
    private static let held: UInt32 = 1 << 31
    /// Acknowledged, or not to be acknowledged.
    private static let gap = UInt32.max
    /// Stands for the source of a delivery that was given up: its tag can be acknowledged, and nothing comes of it.
    package static let expired: UInt32 = (UInt32.max >> 1) - 1

    private var items = Ring<Item>()
    private var base: UInt64 = 1
    /// Outstanding deliveries.
    package private(set) var count = 0

    package init() {}

    /// Tag of the next delivery.
    package var next: UInt64 { base + UInt64(items.count) }

    /// Uses up a tag for a delivery that needs no acknowledgement.
    package mutating func skip() -> UInt64 {
        let tag = next
        if items.isEmpty {
            base += 1
        } else {
            items.append(Item(source: UnackedRing.gap, time: 0, number: 0))
        }
        return tag
    }

    /// Gives the delivery `number` of `source` the next tag.
    package mutating func append(source: UInt32, number: UInt64, time: UInt32 = 0) -> UInt64 {
        let tag = next
        items.append(Item(source: source, time: time, number: number))
        count += 1
        return tag
    }

    /// Takes out `tag`, or with `multiple` everything up to it (all for tag 0), as runs of consecutive numbers of one
    /// source, oldest first.
    /// - Parameter isHeld: `giveHeldBack` may bring them back, until `dropHeld`.
    /// - Returns: false when the tag is not outstanding; nothing was taken then.
    package mutating func take(
        tag: UInt64, multiple: Bool, isHeld: Bool = false,
        _ emit: (_ source: UInt32, _ numbers: ClosedRange<UInt64>) -> Void
    ) -> Bool {
        if multiple && tag == 0 {
            guard !items.isEmpty else { return true }
            takeRun(0..<items.count, isHeld, emit)
            return true
        }
        guard tag >= base && tag < next else { return false }
        let index = Int(tag - base)
        guard !items[index].isTaken else { return false }
        takeRun((multiple ? 0 : index)..<index + 1, isHeld, emit)
        return true
    }

    /// Takes out everything.
    package mutating func takeAll(_ emit: (_ source: UInt32, _ numbers: ClosedRange<UInt64>) -> Void) {
        _ = take(tag: 0, multiple: true, emit)
    }

    /// Makes everything that was taken with `isHeld` outstanding again.
    package mutating func giveHeldBack() {
        for index in 0..<items.count where items[index].isTaken && items[index].source != UnackedRing.gap {
            items[index].source &= ~UnackedRing.held
            if items[index].source != UnackedRing.expired { count += 1 }
        }
    }

    /// What was taken with `isHeld` does not come back.
    package mutating func dropHeld() {
        for index in 0..<items.count where items[index].isTaken { items[index].source = UnackedRing.gap }
        dropGaps()
    }

    /// Gives up what was delivered too long ago. Times may wrap around.
    /// - Parameters:
    ///   - least: an age that nothing overdue is below.
    ///   - isOverdue: asked with a source and an age.
    package mutating func expire(
        now: UInt32, least: UInt32, _ isOverdue: (_ source: UInt32, _ age: UInt32) -> Bool,
        _ emit: (_ source: UInt32, _ number: UInt64) -> Void
    ) {
        for index in 0..<items.count {
            let item = items[index]
            // Gaps have no time.
            if item.isTaken || item.source == UnackedRing.expired { continue }
            let age = now &- item.time
            guard age >= least else { return }
            guard isOverdue(item.source, age) else { continue }
            items[index].source = UnackedRing.expired
            count -= 1
            emit(item.source, item.number)
        }
    }

    private mutating func takeRun(
        _ range: Range<Int>, _ isHeld: Bool, _ emit: (_ source: UInt32, _ numbers: ClosedRange<UInt64>) -> Void
    ) {
        var source = UnackedRing.gap
        var first: UInt64 = 0
        var last: UInt64 = 0
        for index in range {
            let item = items[index]
            guard !item.isTaken else { continue }
            items[index].source = isHeld ? item.source | UnackedRing.held : UnackedRing.gap
            if item.source != UnackedRing.expired { count -= 1 }
            if item.source == source && item.number == last + 1 {
                last = item.number
            } else {
                if source != UnackedRing.gap { emit(source, first...last) }
                source = item.source
                first = item.number
                last = item.number
            }
        }
        if source != UnackedRing.gap { emit(source, first...last) }
        dropGaps()
    }

    private mutating func dropGaps() {
        while let item = items.first, item.source == UnackedRing.gap {
            items.popFirst()
            base += 1
        }
    }
}
