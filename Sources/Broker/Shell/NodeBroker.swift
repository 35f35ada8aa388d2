import CRelease
import LogStore
public import Logging
public import NIOCore
public import Primitives
public import QueueClient
public import QuorumQueue
public import Replication
public import Topology

/// A node's brokers on its replication: passes calls and events between the event loops and `ReplicationNode`, and
/// makes the node known to the cluster's metadata.
///
/// Confined to the node's main event loop.
public final class NodeBroker {
    /// The replication underneath.
    public let replication: ReplicationNode
    /// The front door on the main event loop; nil only while it is being put together.
    public var loop: BrokerLoop? { brokers?.main }
    private(set) var brokers: BrokerLoops?
    let loops: any EventLoopGroup
    /// The node is out of service: see `drain`.
    public internal(set) var isDrained = false
    /// Whether clients can be served: the metadata is bootstrapped and this node is part of it.
    public private(set) var isReady = false
    /// Called when clients can be served: at the start, and after `revive`.
    public var onReady: (() -> Void)?
    /// Set before the start of a node that has definitions to load, and taken back when it has: until then it serves no
    /// clients and founds no cluster.
    public var awaitsDefinitions = false {
        didSet { noteReadiness() }
    }
    /// The product's version.
    public static let version = String(cString: warren_release())
    /// As operators named it, or `cluster_name` of the configuration.
    public var clusterName: String { topology.clusterName ?? configuredName }
    private let configuredName: String
    private let record: NodeRecord
    private let defaults: TopologyBootstrap
    private let onFailure: (String) -> Void
    private let onRestart: (String) -> Void
    private lazy var requests = MetadataRequests(replication.shard, node: self) { [unowned self] in
        brokers?.whenAllKnow($0)
    }
    private(set) var isAnnounced = false
    private var isAnnouncing = false
    private var isBootstrapping = false
    private var isDeclaringEvents = false

    /// - Parameters:
    ///   - record: how this node is listed in the cluster's metadata.
    ///   - defaults: the first virtual host and user of a new cluster.
    ///   - loops: where clients are served; the replication's loop is one of them.
    ///   - onFailure: the node cannot go on, with the reason; the process must end.
    ///   - onRestart: the node goes on when the process is started anew, with the reason.
    public init(
        replication: ReplicationNode, configuration: BrokerConfiguration, record: NodeRecord,
        defaults: TopologyBootstrap, loops: any EventLoopGroup, logger: Logger,
        onFailure: @escaping (String) -> Void, onRestart: @escaping (String) -> Void
    ) {
        self.replication = replication
        self.record = record
        configuredName = configuration.clusterName
        self.defaults = defaults
        self.onFailure = onFailure
        self.onRestart = onRestart
        self.loops = loops
        replication.delegate = self
        let main = replication.eventLoop
        var configuration = configuration
        configuration.eventVirtualHost = defaults.vhost
        brokers = BrokerLoops(
            node: self, configuration: configuration, main: main,
            others: loops.makeIterator().filter { $0 !== main }, logger: logger, now: .now)
    }

    private func noteReadiness() {
        guard !isReady, isAnnounced, topology.isBootstrapped, !awaitsDefinitions else { return }
        isReady = true
        onReady?()
    }

    // MARK: Announcing

    /// Bootstraps a new cluster's metadata and lists this start of this node in it, as soon as there is a leader.
    private func announce() {
        guard replication.shard.topologyLeader != nil else { return }
        if !isBootstrapping, !awaitsDefinitions, replication.shard.topologyLeader == nodeID, !topology.isBootstrapped {
            isBootstrapping = true
            propose(.bootstrap(defaults)) { [weak self] _ in self?.isBootstrapping = false }
        }
        declareEventExchange()
        guard !isAnnounced, !isAnnouncing else { return }
        isAnnouncing = true
        propose(.registerNode(record)) { [weak self] _ in
            guard let self else { return }
            propose(.nodeIncarnation(nodeID, incarnation)) { [weak self] result in
                guard let self else { return }
                isAnnouncing = false
                // Where a later start of this node is on record, the node starts anew (`ShardEvent.outrun`).
                if case .success(let outcome) = result, outcome != .stale { isAnnounced = true }
                noteReadiness()
            }
        }
    }

    /// The exchange for news of the cluster is there like those that every virtual host has.
    private func declareEventExchange() {
        let vhost = defaults.vhost
        guard !isDeclaringEvents, replication.shard.topologyLeader == nodeID, topology.virtualHost(vhost) != nil,
            topology.exchange(BrokerLoop.eventExchange, vhost: vhost) == nil
        else { return }
        isDeclaringEvents = true
        let exchange = ExchangeRecord(
            vhost: vhost, name: BrokerLoop.eventExchange, type: .topic, durable: true, isInternal: true)
        propose(.declareExchange(exchange)) { [weak self] _ in self?.isDeclaringEvents = false }
    }
}

extension NodeBroker: BrokerNode {
    /// See `BrokerNode`.
    public var nodeID: NodeID { replication.shard.node }
    /// See `BrokerNode`.
    public var incarnation: Incarnation { replication.shard.incarnation }
    /// See `BrokerNode`.
    public var members: [NodeID] { replication.shard.clusterMembers }
    /// See `BrokerNode`.
    public var topology: Topology { replication.shard.topology }

    /// See `BrokerNode`.
    public func leader(of group: GroupID) -> (node: NodeID?, term: Term) { replication.leader(of: group) }

    /// See `BrokerNode`.
    public func commandRoom(to node: NodeID) -> Int? { replication.shard.commandRoom(to: node) }

    /// See `BrokerNode`.
    public func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        replication.send(message, group: group, to: node)
    }

    /// See `BrokerNode`.
    public func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        requests.propose(command, completion)
    }

    /// See `BrokerNode`.
    public func confirmMetadata(_ completion: @escaping (Bool) -> Void) { requests.confirm(completion) }

    /// See `BrokerNode`.
    public func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        if gateway.node == nodeID {
            brokers?.take(.gatewayMessage(payload, from: nodeID, loop: gateway.shard))
            setNeedsFlush()
        } else {
            replication.sendToGateway(gateway, payload)
        }
    }

    /// See `BrokerNode`.
    public func isUp(_ node: NodeID) -> Bool { replication.isUp(node) }

    /// See `BrokerNode`.
    public func setNeedsFlush() { replication.setNeedsFlush() }

    /// See `BrokerNode`.
    public func trace(_ trace: String, in group: GroupID) { replication.shard.trace(trace, in: group) }

    /// See `BrokerNode`.
    public func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool) {
        replication.shard.note(alarm, isRaised: isRaised)
    }

    /// See `BrokerNode`.
    public var instant: Instant { .now }

    /// See `BrokerNode`.
    public func newSecret() -> String { Secret.new() }

    /// See `BrokerNode`.
    public var wallTime: WallTime { .now }

    /// See `BrokerNode`.
    public func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        replication.eventLoop.schedule(after: delay, action)
    }
}

extension NodeBroker: ReplicationNodeDelegate {
    /// Everything that the brokers gathered leaves.
    public func flush(now: Instant) {
        brokers?.flush()
        requests.flush()
    }

    /// The other event loops hear what the tick brought.
    public func flushed() { brokers?.flushed() }

    /// Tells the brokers, and announces this node until the cluster knows it.
    public func take(_ news: NodeNews) {
        switch news {
        case .tick:
            announce()
            noteReadiness()
        case .leaderChanged(.topology, _, _): return announce()
        default: break
        }
        brokers?.take(news)
        requests.take(news)
    }

    /// Ends the process through `onFailure`.
    public func failed(_ reason: String) { onFailure(reason) }

    /// Starts the process anew through `onRestart`.
    public func restart(_ reason: String) { onRestart(reason) }
}
