package import Primitives
import StreamLog
package import Topology

/// Finds out which streams have had no leader for a few seconds, so that clients can be told instead of kept waiting.
/// An ordinary failover is shorter, and clients see it only as a delay.
package final class StreamOutages {
    /// Client libraries abandon a request after ten seconds.
    private static let threshold = Interval.seconds(4)
    /// How long a client's request or publish may be unanswered before its stream is probed.
    package static let probeDelay = Interval.milliseconds(500)

    private unowned let gateway: GatewayContext
    private unowned let requests: StreamRequests
    private var pendingProbeTimes: [GroupID: Instant] = [:]

    init(_ gateway: GatewayContext, _ requests: StreamRequests) {
        self.gateway = gateway
        self.requests = requests
    }

    /// Sends a liveness probe to a stream's leader. A leader that is merely busy still answers.
    package func probe(_ group: GroupID) {
        guard pendingProbeTimes[group] == nil else { return }
        pendingProbeTimes[group] = gateway.now
        requests.ask(.resolve(.next), of: group, timeout: gateway.configuration.operationTimeout) { [self] _ in
            pendingProbeTimes[group] = nil
        }
    }

    package func isUnavailable(_ stream: QueueRecord) -> Bool {
        guard let since = pendingProbeTimes[stream.group] else { return lacksMajority(stream) }
        return gateway.now - since >= StreamOutages.threshold || lacksMajority(stream)
    }

    private func lacksMajority(_ stream: QueueRecord) -> Bool {
        let node = gateway.node
        guard let members = node.topology.queue(group: stream.group)?.members else { return false }
        let downCount = members.count { member in
            !node.reaches(member)
                && gateway.messaging.unreachableSince[member].map { gateway.now - $0 >= Self.threshold } ?? false
        }
        guard downCount > 0, members.count - downCount < majority(of: members.count) else { return false }
        probe(stream.group)
        // In a partial partition, the leader may reach members that this node does not.
        return downCount == members.count
            || pendingProbeTimes[stream.group].map { gateway.now - $0 >= Self.probeDelay } ?? false
    }
}

extension Refusal {
    package static func outage(of stream: QueueRecord) -> Refusal {
        .unavailable("stream '\(stream.name)' has no leader")
    }
}
