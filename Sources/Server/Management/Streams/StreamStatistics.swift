import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import StreamLog
import Topology

/// The offsets and size of one replica of a stream or of a queue's message history.
struct StreamStatistics: Codable, Sendable {
    var first_offset: UInt64
    var next_offset: UInt64
    var messages: UInt64
    /// The size of the messages before compression.
    var message_bytes: UInt64
    var disk_bytes: UInt64
    var segments: Int
    /// The time of the oldest message in milliseconds since 1970; nil if there is none.
    var first_timestamp: UInt64?

    init(_ summary: StreamSummary) {
        first_offset = summary.status.firstOffset
        next_offset = summary.status.nextOffset
        messages = summary.status.recordCount
        message_bytes = summary.dataBytes
        disk_bytes = summary.diskBytes
        segments = summary.segmentCount
        first_timestamp = summary.firstTime?.milliseconds
    }
}

/// The additional fields in `/api/queues` of a stream, or of a queue with a message history.
struct StreamUsage: Encodable, Sendable {
    var next_offset: UInt64?
    var segments: Int?
    /// The number of consumers by the node that they are connected to.
    var readers: [String: Int]?
    /// The extent of a queue's history; nil for a stream.
    var history: StreamStatistics?

    mutating func show(_ queue: QueueStatistics) {
        history = queue.history
        guard let numbers = queue.stream else { return }
        next_offset = numbers.next_offset
        segments = numbers.segments
    }
}

/// Asks a node about its consumers and its replicas of some streams. The leader cannot answer for the other nodes,
/// because a stream's consumers are not part of its replicated state.
struct StreamsRequest: NodeRequest {
    static let name = "streams"

    struct Part: Codable, Sendable {
        var group: UInt64
        var node: String
        var consumers = 0
        /// The lag of each consumer, except for those that wait to become the single active consumer.
        var lags: [UInt64] = []
        var missing: UInt64 = 0
        /// The first few ranges of the missing messages.
        var missingOffsets: [Range<UInt64>]?
    }

    var groups: [UInt64]
    var visitsManyQueues: Bool { groups.count >= ScanLanes.minQueueCount }

    /// Returns one part for each requested stream that has a replica or a consumer on this node.
    func answer(_ view: NodeView) async throws -> [Part] {
        let consumers = try await view.streamConsumers()
        return try await view.mapInTimeSlices(groups) { group, broker -> Part? in
            let summary = broker.withShard(of: GroupID(group)) { $0.queues.streamSummary(of: GroupID(group)) }
            let localConsumers = consumers[GroupID(group)] ?? []
            guard summary != nil || !localConsumers.isEmpty else { return nil }
            return Part(
                group: group, node: Nodes.name(of: broker.nodeID, in: broker.topology), consumers: localConsumers.count,
                lags: localConsumers.activeLags, missing: summary?.missing.count ?? 0,
                missingOffsets: summary.map { Array($0.missing.ranges.prefix(10)) })
        }.compactMap(\.self)
    }
}

extension [StreamConsumerSnapshot] {
    /// A consumer that waits for a single active consumer to leave has no position yet.
    var activeLags: [UInt64] { filter { $0.activity != .waiting }.map(\.lag) }
}

extension NodeView {
    /// The consumers of streams and histories that are connected to this node.
    func streamConsumers() async throws -> [GroupID: [StreamConsumerSnapshot]] {
        let consumers = try await collect { $0.streamConsumerSnapshots() }
        let topology = try await read { $0.topology }
        var consumersByGroup: [GroupID: [StreamConsumerSnapshot]] = [:]
        for consumer in consumers {
            guard let queue = topology.queue(consumer.queue, vhost: consumer.client.vhost),
                let stream = consumer.stream
            else { continue }
            consumersByGroup[queue.group, default: []].append(stream)
        }
        return consumersByGroup
    }

    /// Asks all nodes about streams or message histories, unless `groups` is empty.
    func streamParts(of groups: [GroupID], within timeout: Interval = NodeView.peerTimeout) async throws -> [GroupID:
        [StreamsRequest.Part]]
    {
        guard !groups.isEmpty else { return [:] }
        let parts = try await askAllNodes(StreamsRequest(groups: groups.map(\.rawValue)), within: timeout).joined()
        return Dictionary(grouping: parts) { GroupID($0.group) }
    }
}

extension QueueView {
    mutating func show(_ parts: [StreamsRequest.Part], isStream: Bool) {
        let missing = parts.filter { $0.missing > 0 }.map { ($0.node, $0.missing) }
        if !missing.isEmpty { summary.missing_messages = Dictionary(missing) { first, _ in first } }
        guard isStream else { return }
        consumerLags = parts.flatMap(\.lags)
        stream.readers = Dictionary(parts.map { ($0.node, $0.consumers) }) { $0 + $1 }
        summary.max_offset_lag = consumerLags.max() ?? 0
        summary.consumers = parts.reduce(0) { $0 + $1.consumers }
    }
}
