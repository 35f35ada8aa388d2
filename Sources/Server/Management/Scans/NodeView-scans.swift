import Gateway
import GatewayHost
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

// Runs work that grows with the number of queues in short time slices, so that it does not stall the event loops.
extension NodeView {
    /// How long one slice may hold the main loop and the shards.
    private static let sliceTime = Interval.milliseconds(3)
    /// The minimum pause between two slices, regardless of the number of concurrent scans.
    private static let slicePause = Interval.milliseconds(1)
    /// The number of replicas that are visited between two checks of the clock.
    static let replicaBatch = 128
    /// The number of queues whose records and details a request holds in memory at a time.
    static let queueBatch = 2_048

    /// Runs a request that visits all queues. With many queues, requests in the same lane run one at a time.
    func scan<Value>(in lane: ScanLane, _ body: () async throws -> Value) async throws -> Value {
        guard try await read({ $0.topology.groupCount }) >= ScanLanes.minQueueCount else { return try await body() }
        return try await lane.run(body)
    }

    /// Maps items on the main loop, with the shards stopped. The first slice waits for no other scan.
    func mapInTimeSlices<Item: Sendable, Value: Sendable>(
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
            try broker.whileWorkersArePaused {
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

    /// Passes the records of all queues in batches, by ID. They come from a copy of the metadata, off the loop.
    func forEachQueueBatch(_ body: ([QueueRecord]) async throws -> Void) async throws {
        let topology = try await read { $0.topology }
        for batch in topology.groupIDs.batches(of: NodeView.queueBatch) {
            try await body(batch.compactMap { topology.queue(group: $0) }.filter { !$0.isMQTTStore })
        }
    }

    /// Maps all queues, and leaves out those for which `transform` returns nil.
    func mapQueues<Value: Sendable>(
        _ transform: @escaping @Sendable (QueueRecord, NodeBroker) throws -> Value?
    ) async throws -> [Value] {
        var values: [Value] = []
        try await forEachQueueBatch { values += try await mapInTimeSlices($0, transform).compactMap { $0 } }
        return values
    }

    /// Maps this node's replicas that have messages, clients or recent traffic.
    func mapOccupiedQueues<Value: Sendable>(
        _ transform: @escaping @Sendable (GroupStatus, ShardView) -> Value?
    ) async throws -> [Value] {
        try await mapReplicas { groups, shard -> [Value] in
            let queues = shard.queues
            return queues.occupied(among: groups).compactMap { queues.status(of: $0).flatMap { transform($0, shard) } }
        }.flatMap { $0 }
    }

    /// Maps batches of this node's replicas, each with its shard. This is much cheaper than `mapQueues`. A replica may
    /// have been deleted by the time it is visited.
    func mapReplicas<Value: Sendable>(
        _ transform: @escaping @Sendable (ArraySlice<GroupID>, ShardView) -> Value
    ) async throws -> [Value] {
        try await mapReplicas(try await read { $0.mapShards(\.groups) }, transform)
    }

    /// - Parameter groups: the replicas to visit, with one list for each shard.
    func mapReplicas<Value: Sendable>(
        _ groups: [[GroupID]], _ transform: @escaping @Sendable (ArraySlice<GroupID>, ShardView) -> Value
    ) async throws -> [Value] {
        try await mapInTimeSlices(groups.flatMap { $0.batches(of: NodeView.replicaBatch) }) { batch, broker in
            broker.withShard(of: batch[batch.startIndex]) { transform(batch, $0) }
        }
    }
}

extension Array {
    func batches(of size: Int) -> [ArraySlice<Element>] {
        stride(from: 0, to: count, by: size).map { self[$0..<Swift.min($0 + size, count)] }
    }
}
