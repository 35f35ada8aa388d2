import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// Describes queues for one request, a batch at a time, so that no answer of a peer grows with the number of queues.
struct QueueReader {
    private static let longTimeout = Interval.seconds(5)
    /// The fields that need no statistics but the lengths. Monitors often ask for only these.
    private static let briefFields: Set<String> = [
        "name", "vhost", "type", "durable", "state", "node", "leader", "policy", "messages", "messages_ready",
        "messages_unacknowledged", "consumers",
    ]

    private let view: NodeView
    private let isBrief: Bool
    private let timeout: Interval
    /// A node that has failed to answer is not asked again, so that it delays the request only once.
    private var unresponsiveNodes: Set<NodeID>

    /// - Parameters:
    ///   - count: the number of queues in all batches.
    ///   - query: the fields that it neither selects nor sorts by may be left out.
    init(_ view: NodeView, count: Int, for query: ListQuery? = nil, unresponsiveNodes: Set<NodeID> = []) {
        self.view = view
        let fields = query.flatMap { $0.columns.isEmpty ? nil : ($0.columns + $0.sortFields).compactMap(\.first) }
        isBrief = fields.map { QueueReader.briefFields.isSuperset(of: $0) } ?? false
        self.unresponsiveNodes = unresponsiveNodes
        timeout = count < ScanLanes.minQueueCount ? NodeView.peerTimeout : QueueReader.longTimeout
    }

    /// The statistics of queues without a local replica come from the nodes that have one.
    mutating func describe(_ queues: [QueueRecord]) async throws -> [QueueView] {
        var views = try await view.mapInTimeSlices(queues) { [isBrief] in QueueView($0, $1, isBrief: isBrief) }
        let remoteIndexes = queues.indices.filter { views[$0].messages == nil }
        let answers = try await askReplicas(of: remoteIndexes.map { queues[$0] })
        for index in remoteIndexes {
            if let numbers = answers[queues[index].id] { views[index].show(numbers) }
        }
        let unansweredIndexes = remoteIndexes.filter { views[$0].messages == nil }
        let lastKnown = try await view.lastKnownLengths(of: unansweredIndexes.map { queues[$0] })
        for (index, lengths) in zip(unansweredIndexes, lastKnown) { views[index].show(lastKnown: lengths) }
        let streamIndexes = queues.indices.filter { queues[$0].type == .stream || views[$0].stream.history != nil }
        let parts = try await view.streamParts(of: streamIndexes.map { queues[$0].group })
        for index in streamIndexes {
            views[index].show(parts[queues[index].group] ?? [], isStream: queues[index].type == .stream)
        }
        return views
    }

    /// The counts that `describe` would give, without the rest. An element is nil if none are known.
    mutating func lengths(of queues: [QueueRecord]) async throws -> [QueueLengths?] {
        let remoteQueues = try await view.mapInTimeSlices(queues) { queue, broker -> QueueRecord? in
            broker.statusOfFilledReplica(of: queue) == nil ? queue : nil
        }
        let answers = try await askReplicas(of: remoteQueues.compactMap(\.self))
        return zip(queues, try await view.lastKnownLengths(of: queues)).map { queue, lastKnown in
            answers[queue.id].map { QueueLengths($0) } ?? lastKnown
        }
    }

    /// Returns the statistics by queue ID. A leader's answer is preferred to that of a replica without one.
    private mutating func askReplicas(of queues: [QueueRecord]) async throws -> [UInt64: QueueStatistics] {
        var groups: [NodeID: [UInt64]] = [:]
        for queue in queues {
            for replica in queue.replicas where !unresponsiveNodes.contains(replica.node) {
                groups[replica.node, default: []].append(queue.id)
            }
        }
        var statistics: [UInt64: QueueStatistics] = [:]
        for (node, answer) in try await ask(groups) {
            if answer == nil { unresponsiveNodes.insert(node) }
            for numbers in answer ?? [] where numbers.is_stale != true || statistics[numbers.group] == nil {
                statistics[numbers.group] = numbers
            }
        }
        return statistics
    }

    private func ask(_ groups: [NodeID: [UInt64]]) async throws -> [(NodeID, [QueueStatistics]?)] {
        guard !groups.isEmpty else { return [] }
        let localNode = try await view.read { $0.nodeID }
        return try await withThrowingTaskGroup(of: (NodeID, [QueueStatistics]?).self) { [view, timeout] tasks in
            for (node, groups) in groups where node != localNode {
                tasks.addTask { (node, try await view.ask(node, QueuesRequest(groups: groups), within: timeout)) }
            }
            var answers: [(NodeID, [QueueStatistics]?)] = []
            for try await answer in tasks { answers.append(answer) }
            return answers
        }
    }
}
