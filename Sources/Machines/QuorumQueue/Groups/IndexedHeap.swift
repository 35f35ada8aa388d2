import HeapModule

/// A binary min-heap of small integers, in which the key of any member can be changed or removed.
struct IndexedHeap: Sendable {
    struct Item: Comparable, Sendable {
        var key: UInt64
        /// Decides between equal keys. It must be unique, so that all replicas find the same minimum.
        var tieBreak: UInt64
        var member: Int

        @inline(__always)
        func precedes(_ other: Item) -> Bool { key == other.key ? tieBreak < other.tieBreak : key < other.key }

        static func < (a: Item, b: Item) -> Bool { a.precedes(b) }
    }

    private var items: [Item] = []
    /// Each member's index in `items`, or -1.
    private var heapPositions: [Int32] = []

    var first: Item? { items.first }
    var count: Int { items.count }

    /// Returns up to `count` members with the lowest keys, without visiting the others.
    func lowest(_ count: Int) -> [Int] {
        var members: [Int] = []
        var frontier = Heap(items.prefix(1))
        while members.count < count, let next = frontier.popMin() {
            members.append(next.member)
            for child in items.dropFirst(2 * Int(heapPositions[next.member]) + 1).prefix(2) { frontier.insert(child) }
        }
        return members
    }

    mutating func set(_ member: Int, key: UInt64, tieBreak: UInt64) {
        while heapPositions.count <= member { heapPositions.append(-1) }
        let item = Item(key: key, tieBreak: tieBreak, member: member)
        if heapPositions[member] >= 0 { return sift(item, from: Int(heapPositions[member])) }
        items.append(item)
        sift(item, from: items.count - 1)
    }

    @inline(__always)
    mutating func remove(_ member: Int) {
        guard member < heapPositions.count, heapPositions[member] >= 0 else { return }
        let position = Int(heapPositions[member])
        heapPositions[member] = -1
        let last = items.removeLast()
        if position < items.count { sift(last, from: position) }
    }

    /// Stores `item`, starting at a vacant place and moving up or down as far as its key requires.
    private mutating func sift(_ item: Item, from start: Int) {
        // This loop dominates a grouped queue's work, and array subscripts would check uniqueness at every step.
        var heapPositions: [Int32] = []
        swap(&heapPositions, &self.heapPositions)
        heapPositions.withUnsafeMutableBufferPointer { heapPositions in
            items.withUnsafeMutableBufferPointer { items in
                var position = start
                func move(from other: Int) {
                    items[position] = items[other]
                    heapPositions[items[position].member] = Int32(truncatingIfNeeded: position)
                    position = other
                }
                while position > 0 && item.precedes(items[(position - 1) >> 1]) { move(from: (position - 1) >> 1) }
                while 2 &* position &+ 1 < items.count {
                    var child = 2 &* position &+ 1
                    if child &+ 1 < items.count && items[child &+ 1].precedes(items[child]) { child &+= 1 }
                    guard items[child].precedes(item) else { break }
                    move(from: child)
                }
                items[position] = item
                heapPositions[item.member] = Int32(truncatingIfNeeded: position)
            }
        }
        swap(&heapPositions, &self.heapPositions)
    }
}
