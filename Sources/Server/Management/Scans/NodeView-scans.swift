import Gateway
import NodeRuntime
import Primitives
import Replication
import Topology

// Work that grows with the number of queues visits the node in short slices.
extension NodeView {
    /// How long one slice may hold the main loop and the shards.
    private static let sliceTime = Interval.milliseconds(3)
    /// The loops have at least this long to themselves between two slices, however many scans are under way.
    private static let slicePause = Interval.milliseconds(1)
    /// The replicas that `mapReplicas` passes in one call.
    private static let replicaBatch = 128

    /// Runs a request that visits all queues. With many queues, requests in the same lane run one at a time.
    func scan<Value>(in lane: ScanLane, _ body: () async throws -> Value) async throws -> Value {
        guard try await read({ $0.topology.groupCount }) >= ScanLanes.leastQueues else { return try await body() }
        return try await lane.run(body)
    }

    /// Maps items on the main loop, with the shards stopped. The first slice waits for no other scan.
    func inSlices<Item: Sendable, Value: Sendable>(
        _ items: [Item], _ transform: @escaping @Sendable (Item, NodeBroker) throws -> Value
    ) async throws -> [Value] {
        guard !items.isEmpty else { return [] }
        var values = try await slice(of: items[...], transform)
        while values.count < items.count {
            let rest = items[values.count...]
            values += try await lanes.slices.pass {
                try await pause(for: NodeView.slicePause)
                return try await slice(of: rest, transform)
            }
        }
        return values
    }

    /// Maps as many items as fit into one slice, and at least one.
    private func slice<Item: Sendable, Value: Sendable>(
        of items: ArraySlice<Item>, _ transform: @escaping @Sendable (Item, NodeBroker) throws -> Value
    ) async throws -> [Value] {
        try await read { broker in
            try broker.shard.workers.whileStopped {
                var values: [Value] = []
                var deadline: Instant?
                for item in items {
                    values.append(try transform(item, broker))
                    // The first item may have waited for a worker's tick, which must not use up the slice.
                    let now = Instant.now
                    if let deadline, now >= deadline { break }
                    deadline = deadline ?? now + NodeView.sliceTime
                }
                return values
            }
        }
    }

    /// Returns the records of the selected queues. They are collected from a copy of the metadata, off the loop.
    func queueRecords(where isIncluded: (QueueRecord, Topology) -> Bool = { _, _ in true }) async throws
        -> [QueueRecord]
    {
        let topology = try await read { $0.topology }
        return topology.queues.filter { isIncluded($0, topology) }
    }

    /// Maps all queues, and leaves out those for which `transform` returns nil.
    func mapQueues<Value: Sendable>(
        _ transform: @escaping @Sendable (QueueRecord, NodeBroker) throws -> Value?
    ) async throws -> [Value] {
        try await inSlices(try await queueRecords(), transform).compactMap { $0 }
    }

    /// Maps batches of this node's replicas, each with its shard. This is much cheaper than `mapQueues`. A replica
    /// may be gone when its turn comes.
    func mapReplicas<Value: Sendable>(
        _ transform: @escaping @Sendable (ArraySlice<GroupID>, Shard) -> Value
    ) async throws -> [Value] {
        let batches = try await read { $0.shard.workers.fromAll(\.replicaGroups) }.flatMap { groups in
            stride(from: 0, to: groups.count, by: NodeView.replicaBatch).map {
                groups[$0..<min($0 + NodeView.replicaBatch, groups.count)]
            }
        }
        return try await inSlices(batches) { batch, broker in
            broker.withShard(of: batch[batch.startIndex]) { transform(batch, $0) }
        }
    }
}
