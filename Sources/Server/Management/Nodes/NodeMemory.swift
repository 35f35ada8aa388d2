import CHeap
import ManagementFormat

/// Asks a node what its allocator has; the answer is nil where that does not say.
struct HeapRequest: NodeRequest {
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

    var used: Int { max(allocated - unused, 0) }
}

/// `/api/nodes/NAME/memory`, with the names of RabbitMQ's `rabbit_vm:memory/0`.
struct NodeMemory {
    /// Bytes.
    var resident: UInt64
    /// Nil for a node that does not say.
    var heap: HeapUse?

    /// Warren has one heap, and cannot attribute it to these. Typed clients require them nevertheless.
    private static let emptyCategories = [
        "atom", "binary", "code", "connection_channels", "connection_other", "connection_readers",
        "connection_writers", "metadata_store", "metadata_store_ets", "metrics", "mgmt_db", "mnesia", "msg_index",
        "other_ets", "other_proc", "plugins", "queue_procs", "quorum_ets", "quorum_queue_dlx_procs",
        "quorum_queue_procs", "stream_queue_coordinator_procs", "stream_queue_procs",
        "stream_queue_replica_reader_procs",
    ]

    private var rss: Int64 { Int64(clamping: resident) }

    /// Bytes by category; empty if the heap is unknown.
    private var categories: [String: Int64] {
        guard let heap else { return [:] }
        var bytes = Dictionary(uniqueKeysWithValues: NodeMemory.emptyCategories.map { ($0, Int64(0)) })
        bytes["other_system"] = Int64(heap.used)
        bytes["allocated_unused"] = Int64(heap.unused)
        bytes["reserved_unallocated"] = max(rss - Int64(heap.allocated), 0)
        return bytes
    }

    var json: JSON {
        var total: [String: JSON] = ["rss": .integer(rss)]
        if let heap {
            total["allocated"] = .integer(Int64(heap.allocated))
            total["erlang"] = .integer(Int64(heap.used))
        }
        var members = categories.mapValues { JSON.integer($0) }
        members["strategy"] = "rss"
        members["total"] = .object(total)
        return ["memory": .object(members)]
    }

    /// The categories in percent of the resident set, rounded up.
    var relativeJSON: JSON {
        var members = categories.mapValues { (bytes: Int64) -> JSON in
            .integer(rss > 0 ? (bytes * 100 + rss - 1) / rss : 0)
        }
        members["total"] = .integer(100)
        return ["memory": .object(members)]
    }
}
