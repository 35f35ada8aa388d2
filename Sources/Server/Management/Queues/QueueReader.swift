import Gateway
import GatewayHost
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// Describes queues for one request, a batch at a time, so that no answer of a peer grows with the number of queues.
struct QueueReader {
    private static let longTimeout = Interval.seconds(5)

    private let view: NodeView
    private let timeout: Interval
    /// A node that has failed to answer is not asked again, so that it delays the request only once.
    private var unresponsiveNodes: Set<NodeID> = []

    /// - Parameter count: the number of queues in all batches.
    init(_ view: NodeView, count: Int) {
        self.view = view
        timeout = count < ScanLanes.minQueueCount ? NodeView.peerTimeout : QueueReader.longTimeout
    }

    /// The statistics of queues without a local replica come from their leaders.
    mutating func describe(_ queues: [QueueRecord]) async throws -> [QueueView] {
        var views = try await view.mapInTimeSlices(queues) { QueueView($0, $1) }
        var indexByGroup: [UInt64: Int] = [:]
        var groups: [NodeID: [UInt64]] = [:]
        for (index, queue) in queues.enumerated() where views[index].summary.message_stats == nil {
            indexByGroup[queue.id] = index
            for replica in queue.replicas where !unresponsiveNodes.contains(replica.node) {
                groups[replica.node, default: []].append(queue.id)
            }
        }
        for (node, answer) in try await ask(groups) {
            if answer == nil { unresponsiveNodes.insert(node) }
            for numbers in answer ?? [] {
                if let index = indexByGroup[numbers.group] { views[index].show(numbers) }
            }
        }
        let streamIndexes = queues.indices.filter { queues[$0].type == .stream || views[$0].stream.history != nil }
        let parts = try await view.streamParts(of: streamIndexes.map { queues[$0].group })
        for index in streamIndexes {
            views[index].show(parts[queues[index].group] ?? [], isStream: queues[index].type == .stream)
        }
        return views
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
