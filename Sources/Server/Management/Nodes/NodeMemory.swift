import CHeap
import ManagementFormat

/// Asks a node for its heap usage. The answer is nil if its allocator does not report it.
struct HeapRequest: NodeRequest {
    static let name = "heap"

    func answer(_ view: NodeView) -> HeapUse? {
        let heap = warren_measure_heap()
        return heap.allocated == 0 ? nil : HeapUse(allocated: heap.allocated, unused: heap.unused)
    }
}

/// The memory that a node's allocator has obtained from the system, in bytes.
struct HeapUse: Codable, Sendable {
    /// All memory that the allocator holds, whether resident or not.
    var allocated: Int
    /// The part of `allocated` that is free for reuse.
    var unused: Int

    var used: Int { max(allocated - unused, 0) }
}

/// `/api/nodes/NAME/memory`, with the names of RabbitMQ's `rabbit_vm:memory/0`.
struct NodeMemory {
    /// The resident set size in bytes.
    var resident: UInt64
    var heap: HeapUse?

    /// RabbitMQ's memory categories that are always 0, because Warren has one heap. Typed clients require them.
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
