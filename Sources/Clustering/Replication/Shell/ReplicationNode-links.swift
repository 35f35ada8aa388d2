package import PeerLink
package import Primitives
import Topology

extension ReplicationNode {
    package func updatePeers(keeping kept: [NodeID]) {
        for peer in peerLinks?.snapshot() ?? [] where !kept.contains(peer.endpoint.node) {
            peerLinks?.remove(peer.endpoint.node)
        }
        for endpoint in endpoints where peerLinks?.endpoint(of: endpoint.node) != endpoint { peerLinks?.add(endpoint) }
    }

    package func announce(_ report: DirectoryReport, cluster: ClusterID?) {
        peerLinks?.bootstrap = report.encoded()
        peerLinks?.cluster = cluster
    }

    package func publish(digests: [NodeID: UInt64]) { self.digests.publish(digests) }

    /// Dials a peer at this address from now on. An open data connection stays open.
    package func setAddress(_ address: PeerAddress, of node: NodeID) {
        let endpoint = PeerEndpoint(node: node, address: address)
        guard !configuration.peers.contains(endpoint) else { return }
        configuration.peers = configuration.peers.filter { $0.node != node } + [endpoint]
        shard.peers.setNeedsNewLinks()
        setNeedsFlush()
    }

    /// The peers whose addresses are known. A configured or discovered address takes precedence over the metadata.
    var endpoints: [PeerEndpoint] {
        shard.peerNodes.compactMap { node in
            configuration.peers.first { $0.node == node }
                ?? shard.topology.node(node).flatMap { PeerAddress($0.peerAddress) }
                .map { PeerEndpoint(node: node, address: $0) }
        }
    }
}

extension PeerLinks: PeerTransport {
    package func send(_ payload: Bytes, to node: NodeID) { send(payload, followedBy: [], to: node) }
    package func address(of node: NodeID) -> PeerAddress? { endpoint(of: node)?.address }
    package func silence(of node: NodeID) -> Interval { heartbeats.silence(of: node) }
}
