import DeadLetters
import Editing
package import Gateway
package import Loops
import Primitives
import Replication
package import Topology

/// Passes the events of a node's shard to the gateways and to the node's other metadata clients, in the right order.
///
/// It is confined to the main event loop. ``WiredNode`` implements the calls from the gateways to the shard.
package final class NodeWiring {
    package let gateways: GatewayLoops
    package let announcer: NodeAnnouncer
    package let requests: MetadataRequests
    private let leases: LeaseKeeper
    private let shard: Shard

    /// - Parameters:
    ///   - node: must outlive the wiring.
    ///   - record: how this node is listed in the metadata.
    ///   - defaults: the first virtual host and user of a new cluster.
    package init(_ node: any WiredNode, gateways: GatewayLoops, record: NodeRecord, defaults: TopologyBootstrap) {
        self.gateways = gateways
        gateways.main.features = [DeadLetterPublisher(gateways.main), MoveFinisher(gateways.main)]
        shard = node.shard
        announcer = NodeAnnouncer(node, record: record, defaults: defaults)
        leases = LeaseKeeper(shard, node: node, gateways: gateways)
        requests = MetadataRequests(shard, node: node, leases: leases) { gateways.whenAllApplied($0) }
    }

    package func handle(_ event: GatewayEvent) {
        switch event {
        case .tick: announcer.announce(metadataLeader: shard.topologyLeader)
        case .leaderChanged(.topology, _, _): return announcer.announce(metadataLeader: shard.topologyLeader)
        case .gatewayMessage(let payload, let sender, _) where LeaseMessage.isLeaseMessage(payload):
            return leases.receive(payload, from: sender)
        default: break
        }
        gateways.receive(event)
        leases.handle(event)
        requests.handle(event)
    }

    /// Stops the gateways permanently, and releases the node's lease. The clients must have been disconnected.
    package func stop() {
        gateways.stop()
        leases.release()
    }

    /// Sends the gateways' buffered output. It is called before each flush of the shard.
    package func flush() {
        gateways.flush()
        requests.flush()
    }

    /// Ends the tick, after all of the shard's output has been passed to `handle`.
    package func flushed() {
        leases.flushed()
        gateways.flushed()
    }
}
