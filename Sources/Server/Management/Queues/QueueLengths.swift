import Gateway
import GatewayHost
import History
import NodeRuntime
import NodeTypes
import Primitives
import QueueHost
import Replication
import Topology

/// The counts of a queue that are still given while it has no leader, because autoscalers take a missing one for 0.
struct QueueLengths: Sendable {
    var ready = 0
    var unacknowledged = 0
    var consumers = 0
}

extension QueueLengths {
    init(_ status: GroupStatus) {
        self.init(
            ready: status.messagesReady, unacknowledged: status.messagesUnacknowledged, consumers: status.consumers)
    }

    init(_ numbers: QueueStatistics) {
        self.init(
            ready: numbers.messages_ready, unacknowledged: numbers.messages_unacknowledged, consumers: numbers.consumers
        )
    }

    fileprivate init(_ readings: Readings) {
        self.init(
            ready: Int(clamping: readings[.ready]), unacknowledged: Int(clamping: readings[.unacknowledged]),
            consumers: Int(clamping: readings[.consumers]))
    }
}

extension NodeBroker {
    /// Returns nil unless this node's replica has the queue's contents. One that is being copied or replayed would
    /// count too few messages.
    func statusOfFilledReplica(of queue: QueueRecord) -> GroupStatus? {
        guard let status = status(of: queue.group), !status.isReplaying else { return nil }
        let isBeingCopied =
            queue.replica(on: nodeID)?.isJoining == true || topology.isReplicaLost(ofQueue: queue.id, on: nodeID)
        return isBeingCopied && status.leader != nodeID ? nil : status
    }

    /// False if a search for queues without a leader is not worth its time.
    var mayHaveLeaderlessQueues: Bool {
        mainShard.mayLackLeaders || topology.returningDirectories.contains { !$0.queues.isEmpty }
            || topology.nodes.contains { mainShard.states[$0.id] != .serving }
    }

    /// Whether the queue is so new that its replicas may not exist yet, although their nodes are up.
    fileprivate func isBeingCreated(_ queue: QueueRecord) -> Bool {
        let now = Int(clamping: clusterMilliseconds(at: .now, WallClock()))
        return now - Int(clamping: queue.createdAt.milliseconds) < 2_000 && hasQuorum(queue)
    }
}

extension NodeView {
    /// What this node knows without asking another: its own replica's counts, or else those of the leader's last
    /// report for the metrics history. An element is nil if there is neither.
    func lastKnownLengths(of queues: [QueueRecord]) async throws -> [QueueLengths?] {
        guard !queues.isEmpty else { return [] }
        let history = await metricsHistory.history
        return try await mapInTimeSlices(queues) { queue, broker -> QueueLengths? in
            if let status = broker.statusOfFilledReplica(of: queue) { return QueueLengths(status) }
            if let readings = history.latestReadings(of: queue.group) { return QueueLengths(readings) }
            return broker.isBeingCreated(queue) ? QueueLengths() : nil
        }
    }
}
