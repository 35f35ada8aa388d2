package import Primitives

package enum RouterDestination: Hashable, Sendable {
    case queue(GroupID)
    /// Slot of an exchange in the same router.
    case exchange(UInt32)
}

/// The destinations of bindings with the same source and key. Each is reference-counted, because bindings that differ
/// in arguments or, in a fanout, in key can have the same destination.
struct DestinationSet: Sendable {
    /// Sorted; parallel to `queueCounts`.
    private(set) var queues: [GroupID] = []
    private var queueCounts: [Int32] = []
    /// Sorted; parallel to `exchangeCounts`.
    private(set) var exchanges: [UInt32] = []
    private var exchangeCounts: [Int32] = []

    var isEmpty: Bool { queues.isEmpty && exchanges.isEmpty }

    mutating func insert(_ destination: RouterDestination) {
        switch destination {
        case .queue(let target): DestinationSet.insert(target, &queues, &queueCounts)
        case .exchange(let slot): DestinationSet.insert(slot, &exchanges, &exchangeCounts)
        }
    }

    mutating func remove(_ destination: RouterDestination) {
        switch destination {
        case .queue(let target): DestinationSet.remove(target, &queues, &queueCounts)
        case .exchange(let slot): DestinationSet.remove(slot, &exchanges, &exchangeCounts)
        }
    }

    private static func insert<T: Comparable>(_ value: T, _ values: inout [T], _ counts: inout [Int32]) {
        let index = values.partitioningIndex { $0 >= value }
        if index < values.count && values[index] == value {
            counts[index] += 1
        } else {
            values.insert(value, at: index)
            counts.insert(1, at: index)
        }
    }

    private static func remove<T: Comparable>(_ value: T, _ values: inout [T], _ counts: inout [Int32]) {
        let index = values.partitioningIndex { $0 >= value }
        guard index < values.count, values[index] == value else { return }
        counts[index] -= 1
        if counts[index] == 0 {
            values.remove(at: index)
            counts.remove(at: index)
        }
    }
}
