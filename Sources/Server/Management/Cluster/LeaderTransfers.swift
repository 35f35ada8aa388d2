import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Primitives
import Replication
import Topology

/// Moves leaderships to the preferred leaders that the metadata names, without the delay of the automatic return.
struct LeaderTransfers {
    private static let timeout = Interval.seconds(5)
    private static let pollInterval = Interval.milliseconds(20)
    /// A leader refuses commands while it tries a transfer, so attempts must leave it time to serve.
    private static let retryInterval = Interval.seconds(1)

    let view: NodeView

    /// Waits until a queue's preferred leader leads it.
    ///
    /// - Returns: false if that node is still catching up. It takes over when it is ready.
    /// - Throws: 409 if the node is down or the queue has no leader.
    func complete(_ group: GroupID) async throws -> Bool {
        let deadline = Instant.now + Self.timeout
        var nextAttempt = Instant.zero
        while true {
            let (isDone, blockingReason) = try await view.read { broker -> (Bool, String?) in
                guard let queue = broker.topology.queue(group: group) else { throw HTTPError(.notFound) }
                guard broker.isUp(queue.preferredLeader) else { return (false, "the node is unreachable") }
                broker.wakeQueue(group)
                guard let leader = broker.knownLeader(of: queue) else { return (false, "the queue has no leader") }
                return (leader == queue.preferredLeader, nil)
            }
            if isDone { return true }
            guard Instant.now < deadline else {
                guard let blockingReason else { return false }
                throw HTTPError(
                    .conflict,
                    message: "the preferred leader was recorded, but the leadership has not moved: \(blockingReason)")
            }
            if nextAttempt <= .now {
                nextAttempt = .now + Self.retryInterval
                _ = try await view.askAllNodes(TransferRequest(group: group.rawValue))
            }
            try await view.pause(for: Self.pollInterval)
        }
    }

    /// Starts the return of all queues whose preferred leader is in service and does not lead them. Returns their IDs.
    func returnAll() async throws -> [UInt64] {
        let nodes = try await view.askAllNodes(TransferRequest()).filter { !$0.isDrained }.map(\.node)
        let misplacedQueueIDs = try await view.mapQueues { queue, broker -> UInt64? in
            guard !queue.isTransient, nodes.contains(queue.preferredLeader.rawValue),
                let leader = broker.knownLeader(of: queue), leader != queue.preferredLeader
            else { return nil }
            return queue.id
        }
        _ = try await view.askAllNodes(TransferRequest(nodes: nodes))
        return misplacedQueueIDs
    }
}

/// Asks a node to hand leaderships to their preferred leaders, and whether it accepts leaderships itself.
struct TransferRequest: NodeRequest {
    static let name = "transfer"

    struct Answer: Codable, Sendable {
        var node: UInt16
        var isDrained: Bool
    }

    /// One group to hand over.
    var group: UInt64?
    /// The nodes to which all their preferred leaderships are returned.
    var nodes: [UInt16] = []

    func answer(_ view: NodeView) async throws -> Answer {
        try await view.read { broker in
            broker.returnLeaderships(of: group.map { GroupID($0) }, to: nodes.map { NodeID($0) })
            return Answer(node: broker.nodeID.rawValue, isDrained: broker.isDrained)
        }
    }
}
