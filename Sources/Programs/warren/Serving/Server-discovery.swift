import Discovery
import Logging
import Management
import NIOCore
import NodeRuntime
import PeerLink
import Primitives
import Replication
import Settings
import Topology

extension PeerDiscovery {
    /// Returns nil if the configuration lists the nodes itself.
    static func start(_ configuration: ServerConfiguration, logger: Logger) throws -> PeerDiscovery? {
        guard let options = configuration.discovery else { return nil }
        return try PeerDiscovery(
            options, name: configuration.nodeName, directory: configuration.dataDirectory,
            secrets: try configuration.peerSecretTexts(), logger: logger)
    }

    /// Passes changed addresses to the running node until the task is cancelled.
    func trackMembers(of node: NIOLoopBound<RunningNode>, view: NodeView, configuration: ServerConfiguration) async {
        await trackMembers {
            try await node.eventLoop.submit {
                let replication = node.value.replication
                let members = replication.shard.topology.nodes.map(\.id)
                let connected = (members + replication.shard.peerNodes).filter { replication.isUp($0) }
                return (members: Set(members.map(\.rawValue)), connected: Set(connected.map(\.rawValue)))
            }.get()
        } follow: { record in
            node.eventLoop.execute { node.value.follow(record.nodes, configuration: configuration) }
        } onNodesOfOtherCluster: {
            await view.foreignNodes.update($0)
        }
    }
}

extension RunningNode {
    fileprivate func follow(_ nodes: [ConfiguredNode], configuration: ServerConfiguration) {
        for node in nodes {
            if node.id == replication.shard.node {
                broker.announceAddresses(of: configuration.record(of: node, directoryID: replication.shard.directoryID))
            } else {
                replication.setAddress(node.peerAddress, of: node.id)
            }
        }
    }
}

extension DiscoveryOptions {
    /// The address for replication traffic. It does not depend on the recorded address, which may be out of date.
    func listenAddress(for localNode: ConfiguredNode) -> PeerAddress {
        let isIPv6 = localNode.peerAddress.host.utf8.contains(UInt8(ascii: ":"))
        return PeerAddress(host: listenHost ?? (isIPv6 ? "::" : "0.0.0.0"), port: port)
    }
}
