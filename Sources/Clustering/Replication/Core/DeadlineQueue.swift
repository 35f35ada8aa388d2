import HeapModule
package import Primitives

/// Items with deadlines, earliest first, in the order of insertion where deadlines are equal.
package struct DeadlineQueue<Item> {
    private struct TimedItem: Comparable {
        var deadline: Instant
        var sequence: UInt64
        var item: Item

        static func < (a: TimedItem, b: TimedItem) -> Bool { (a.deadline, a.sequence) < (b.deadline, b.sequence) }
        static func == (a: TimedItem, b: TimedItem) -> Bool { a.sequence == b.sequence }
    }

    private var heap = Heap<TimedItem>()
    private var sequence: UInt64 = 0

    package init() {}

    /// The earliest deadline; the distant future when there is none. It is stored because every tick reads it.
    package private(set) var next = Instant.distantFuture

    package mutating func insert(_ item: Item, at deadline: Instant) {
        sequence += 1
        heap.insert(TimedItem(deadline: deadline, sequence: sequence, item: item))
        next = min(next, deadline)
    }

    package mutating func pop(due now: Instant) -> Item? {
        guard next <= now, let first = heap.popMin() else { return nil }
        next = heap.min?.deadline ?? .distantFuture
        return first.item
    }
}
