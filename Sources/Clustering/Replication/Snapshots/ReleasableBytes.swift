package import Primitives

/// The bytes that a snapshot of each group may release. Updating a group and finding a large one take constant time.
package struct ReleasableBytes {
    private struct Item {
        let bytes: Int
        /// The group's index in its bucket of groups with similar byte counts.
        var position: Int
    }

    package private(set) var total = 0
    private var items: [GroupID: Item] = [:]
    /// The groups in power-of-two buckets by their byte counts.
    private var sizeClasses = [[GroupID]](repeating: [], count: Int.bitWidth)

    package init() {}

    /// The group with the most bytes to release, to within a factor of two; nil if no group has any.
    package var largest: (group: GroupID, bytes: Int)? {
        guard let group = sizeClasses.last(where: { !$0.isEmpty })?.last, let item = items[group] else { return nil }
        return (group, item.bytes)
    }

    /// Sets the bytes of a group. Zero or less removes it.
    package mutating func set(_ bytes: Int, for group: GroupID) {
        remove(group)
        guard bytes > 0 else { return }
        let sizeClass = Self.sizeClass(of: bytes)
        items[group] = Item(bytes: bytes, position: sizeClasses[sizeClass].count)
        sizeClasses[sizeClass].append(group)
        total += bytes
    }

    package mutating func remove(_ group: GroupID) {
        guard let item = items.removeValue(forKey: group) else { return }
        total -= item.bytes
        let sizeClass = Self.sizeClass(of: item.bytes)
        precondition(sizeClasses[sizeClass][item.position] == group, "a group is not at its recorded position")
        let last = sizeClasses[sizeClass].removeLast()
        guard last != group else { return }
        sizeClasses[sizeClass][item.position] = last
        items[last]?.position = item.position
    }

    private static func sizeClass(of bytes: Int) -> Int { Int.bitWidth - bytes.leadingZeroBitCount }
}
