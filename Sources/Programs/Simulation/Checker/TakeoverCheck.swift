import NodeTypes
import PeerLink
import Primitives
import QuorumQueue
import Replication
import Topology

/// Checks that a single active consumer is not replaced because of a short pause of its node.
struct TakeoverCheck {
    private struct ObserverPeerPair: Hashable {
        var observer: NodeID
        var peer: NodeID
    }

    private var silentSince: [ObserverPeerPair: Instant] = [:]
    /// The last time at which some node had reason to treat each node as failed.
    private var failedAt: [NodeID: Instant] = [:]
    /// The peers that each node considered down at its last tick; nil if all of its peers have to be examined.
    private var downPeers: [NodeID: [NodeID]] = [:]

    mutating func watchAllPeers(of node: NodeID) { downPeers[node] = nil }

    mutating func observe(_ process: SimulatedProcess) {
        let peers = downPeers[process.node] ?? process.shard.peerNodes
        guard !peers.isEmpty else { return }
        downPeers[process.node] = peers.filter { !process.shard.isUp($0) }
        // The margin covers the time that a worker needs to learn what the main shard knows.
        let limit = min(Takeover.delay, process.simulation.plan.shard.sessionExpiry).nanoseconds / 2
        for peer in peers {
            let isUp = process.shard.isUp(peer)
            if isUp && silentSince.isEmpty { continue }
            let view = ObserverPeerPair(observer: process.node, peer: peer)
            let since = silentSince[view] ?? process.now
            silentSince[view] = isUp ? nil : since
            if (process.now - since).nanoseconds >= limit || process.shard.hasEnded(peer) {
                failedAt[peer] = process.now
            } else if case .suspected(let reason) = process.liveness.status(of: peer), reason.indicatesExit {
                failedAt[peer] = process.now
            }
        }
    }

    func check(_ entry: Entry, _ model: QueueModel, in simulation: Simulation) {
        guard model.rules.singleActiveConsumer, entry.header.kind == .commands, let active = model.active.id,
            model.consumers[active]?.isAttached == true, !model.suspended.contains(active.session)
        else { return }
        let node = active.session.gateway.node
        guard entry.commands.contains(.gatewayDown(node)), let process = simulation.process(node),
            process.shard.incarnation == active.session.incarnation, !simulation.topology.isForgotten(node),
            failedAt[node].map({ $0 < process.startedAt }) ?? true
        else { return }
        simulation.fail("short pauses", "\(active) of \(entry.group) is suspended, although no node missed it for long")
    }
}
