package import Gateway
package import Primitives
package import Topology

/// Bootstraps the metadata of a new cluster, and records this start of this node in it.
package final class NodeAnnouncer {
    /// Whether the metadata lists this node and its current incarnation.
    package private(set) var isAnnounced = false
    package var onAnnounced: () -> Void = {}
    /// False while the node has definitions to load, which replace the defaults.
    package var mayBootstrap = true

    private unowned let node: any BrokerNode
    private var record: NodeRecord
    private let defaults: TopologyBootstrap
    private var isAnnouncing = false
    private var isBootstrapping = false
    private var isDeclaringEvents = false

    /// - Parameters:
    ///   - node: must outlive the announcer.
    ///   - defaults: the first virtual host and user of a new cluster.
    package init(_ node: any BrokerNode, record: NodeRecord, defaults: TopologyBootstrap) {
        self.node = node
        self.record = record
        self.defaults = defaults
    }

    /// Proposes whatever is still missing. The owner repeats the call, which retries failed proposals.
    package func announce(metadataLeader: NodeID?) {
        guard let metadataLeader else { return }
        if metadataLeader == node.nodeID {
            bootstrap()
            declareEventExchange()
        }
        guard !isAnnounced, !isAnnouncing else { return }
        isAnnouncing = true
        node.propose(.registerNode(record)) { [self] result in
            guard case .success = result else {
                isAnnouncing = false
                return
            }
            node.propose(.nodeIncarnation(node.nodeID, node.incarnation)) { [self] result in
                isAnnouncing = false
                // If a later start of this node is on record, the process restarts (`ShardEvent.staleIncarnation`).
                guard case .success(let outcome) = result, outcome != .stale else { return }
                isAnnounced = true
                onAnnounced()
            }
        }
    }

    /// Updates this node's record if its peer address has changed. A failed proposal is retried by the next call.
    package func announceAddresses(of record: NodeRecord) {
        self.record = record
        guard isAnnounced, !isAnnouncing, node.topology.node(node.nodeID)?.peerAddress != record.peerAddress else {
            return
        }
        isAnnouncing = true
        node.propose(.registerNode(record)) { [self] _ in isAnnouncing = false }
    }

    private func bootstrap() {
        guard mayBootstrap, !isBootstrapping, !node.topology.isBootstrapped else { return }
        isBootstrapping = true
        node.propose(.bootstrap(defaults)) { [self] _ in isBootstrapping = false }
    }

    private func declareEventExchange() {
        let vhost = defaults.vhost
        guard !isDeclaringEvents, node.topology.virtualHost(vhost) != nil,
            node.topology.exchange(ExchangeRecord.eventsName, vhost: vhost) == nil
        else { return }
        isDeclaringEvents = true
        let exchange = ExchangeRecord(
            vhost: vhost, name: ExchangeRecord.eventsName, type: .topic, durable: true, isInternal: true)
        node.propose(.declareExchange(exchange)) { [self] _ in isDeclaringEvents = false }
    }
}
