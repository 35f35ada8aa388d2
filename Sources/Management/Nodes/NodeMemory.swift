import CHeap
import ManagementFormat

/// Asks a node what its allocator has; the answer is nil where that does not say.
struct HeapQuestion: PeerQuestion {
    static let name = "heap"

    func answer(_ view: NodeView) -> HeapUse? {
        let heap = warren_measure_heap()
        return heap.allocated == 0 ? nil : HeapUse(allocated: heap.allocated, unused: heap.unused)
    }
}

/// What a node's allocator has from the system, in bytes.
struct HeapUse: Codable, Sendable {
    /// Resident or not.
    var allocated: Int
    /// The part of it that is free for the next allocations.
    var unused: Int
}

/// `/api/nodes/NAME/memory`, with the names of RabbitMQ's `rabbit_vm:memory/0`.
struct NodeMemory {
    /// Bytes.
    var resident: UInt64
    /// Nil for a node that does not say.
    var heap: HeapUse?

    var json: JSON {
        let rss = JSON.integer(Int64(clamping: resident))
        guard let heap else { return ["memory": ["strategy": "rss", "total": ["rss": rss]]] }
        let total: JSON = ["rss": rss, "allocated": .integer(Int64(heap.allocated))]
        return ["memory": ["strategy": "rss", "total": total, "allocated_unused": .integer(Int64(heap.unused))]]
    }
}
