import Gateway
import GatewayHost
import NodeRuntime
import Primitives
package import Replication
import Topology

/// Why this node fails its readiness check.
package struct NotReadyReason: Hashable, Sendable {
    package var blockingReason: ServiceBlockingReason
    /// The nodes to which this node has no peer link.
    package var unlinked: [String]
    /// The nodes that have a peer link but whose heartbeats do not arrive.
    package var silent: [String]
    /// The peers that do not vote before the other nodes have confirmed their data.
    var waiting: [String] = []

    package init(_ blockingReason: ServiceBlockingReason, unlinked: [String] = [], silent: [String] = []) {
        self.blockingReason = blockingReason
        self.unlinked = unlinked
        self.silent = silent
    }

    /// Returns nil if the node is ready. Maintenance mode is not considered here.
    init?(_ broker: NodeBroker) {
        let shard = broker.mainShard
        let hasSpecificReason = broker.isReady || shard.isDirectoryBlocking
        guard let blockingReason = hasSpecificReason ? shard.serviceBlockingReason : .metadataBehind else {
            return nil
        }
        func names(_ isIncluded: (NodeID) -> Bool) -> [String] {
            shard.peerNodes.filter(isIncluded).map { Nodes.name(of: $0, in: broker.topology) }
        }
        self.init(
            blockingReason, unlinked: names { !broker.isLinked($0) },
            silent: names { broker.isLinked($0) && !broker.isUp($0) })
        waiting = names(shard.waitingPeers.contains)
    }
}

extension NotReadyReason: CustomStringConvertible {
    /// One sentence with the reason, the progress or remedy, and the unreachable nodes.
    package var description: String {
        let missing = [
            ("not connected to ", unlinked), ("no heartbeats from ", silent),
            ("these nodes do not vote until all nodes are back: ", waiting),
        ].filter { !$0.1.isEmpty }
            .map { $0.0 + $0.1.joined(separator: ", ") }
        return reason + (missing.isEmpty ? "" : " (" + missing.joined(separator: "; ") + ")")
    }

    private static func list(_ nodes: [NodeID]) -> String {
        (nodes.count == 1 ? "node " : "nodes ") + nodes.map { "\($0.rawValue)" }.joined(separator: ", ")
    }

    private var reason: String {
        switch blockingReason {
        case .metadataBehind: "the node has not caught up with the cluster's metadata"
        case .noMetadataLeader: "the node cannot reach a leader for the cluster's metadata"
        case .notTakenIn: "the cluster has not admitted the node's data directory yet"
        case .cutOff: "the node cannot reach a majority of the cluster"
        case .partitioned(let queues):
            "a network partition separates this node from the leaders of \(queues) \(queues == 1 ? "queue" : "queues")"
        case .recordsLost:
            "the node's disk lost records, so the node never votes again: stop it, delete its data "
                + "directory and start it"
        case .olderCopy:
            "the node's data directory was rolled back to an older copy. It is resynchronized once the other "
                + "nodes form a majority without it, so start all of them. Only if their data is lost or restored "
                + "too, see 'warren recover --help'; recovery can lose confirmed messages"
        case .unverified(let wait): "\(wait)"
        case .exchangingCounts: "the node and its peers cannot witness each other's restarts yet"
        case .diverged(let nodes):
            "the node's history differs from that of \(NotReadyReason.list(nodes)), because a node was restored from "
                + "an older copy: start all nodes, so that the side with a majority can replace the other"
        case .voteless(let copies):
            "\(Words.count(copies, "replica", "replicas")) on this node cannot vote, because the disk lost part of "
                + "\(copies == 1 ? "its log" : "their logs"): if this persists, stop the node, delete its data "
                + "directory and start it"
        case .late(let copies):
            "\(Words.count(copies, "replica on this node has", "replicas on this node have")) not caught up yet"
        case .refilling(let progress):
            "the node lost its data directory and is rejoining: \(progress.whole) of \(progress.queues) queues "
                + "have caught up"
                + (progress.orphans.isEmpty
                    ? ""
                    : "; \(progress.orphans.count) had no other replica: restore the old directory, or delete them")
                + (progress.pairs.isEmpty
                    ? ""
                    : "; \(progress.pairs.count) had two replicas, and cannot catch up without a majority: restore the "
                        + "old directory, or see 'warren recover --help'")
        }
    }
}

extension HealthCheckResult {
    /// The maximum number of queues that the unauthenticated readiness check names.
    private static let maxListedQueues = 10

    /// The result of the readiness check. A node that fails it still serves its clients as well as it can.
    init(readinessOf broker: NodeBroker) {
        if broker.isDrained {
            self.init("the node is out of service for maintenance")
            return
        }
        let notReady = NotReadyReason(broker)
        self.init(notReady?.description)
        guard case .refilling(let progress) = notReady?.blockingReason else { return }
        let groups = (progress.orphans + progress.pairs).prefix(HealthCheckResult.maxListedQueues)
        if !groups.isEmpty { queues = groups.compactMap { broker.topology.queue(group: $0) }.map { Component($0) } }
    }
}
