package import NodeTypes
package import Primitives
import Topology

/// Derives each node's `NodeState` from the heartbeats, the peer links and the metadata; see <doc:NodeStates>.
package struct NodeStates {
    let shard: ShardContext

    /// A peer that is not `serving` applies all metadata that this node has applied before it admits clients.
    package subscript(node: NodeID) -> NodeState {
        guard node != shard.node else {
            return shard.isMetadataCurrent && shard.trust.state == .trusted ? .serving : .starting
        }
        guard shard.reaches(node), let process = linkedProcess(of: node) else {
            let isReachedByPeer = shard.connectivity.peersReaching(of: node).contains(where: shard.reaches)
            return shard.isUp(node) || isReachedByPeer ? .cutOff : .down
        }
        let hasStarted = shard.topology.incarnation(of: node).map { $0 >= process } ?? false
        return hasStarted || shard.planted(.waitingNodeCounted) ? .serving : .starting
    }

    /// Whether a peer came up in the last five seconds and is still replaying its logs.
    package func hasJustStarted(_ peer: NodeID) -> Bool {
        shard.isUp(peer) && self[peer] != .serving && shard.topologyLeader != nil
            && shard.now - (shard.peers[peer]?.upSince ?? .zero) < .seconds(5)
    }

    /// The process at the other end of a peer's data connection; nil if there is no connection.
    package func linkedProcess(of peer: NodeID) -> Incarnation? {
        shard.isLinked(peer) ? shard.peers[peer]?.process : nil
    }
}
