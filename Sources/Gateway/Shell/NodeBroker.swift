import CRelease
import LogStore
package import Logging
package import NIOCore
package import Primitives
package import QueueClient
package import QueueHost
package import QuorumQueue
package import Replication
package import Topology

/// A node's brokers on its replication: passes calls and events between the event loops and `ReplicationNode`, and
/// makes the node known to the cluster's metadata.
///
/// Confined to the node's main event loop.
package final class NodeBroker {
    /// The replication underneath.
    package let replication: ReplicationNode
    let queues: QueueService
    private let streamFiles: StreamFileThread
    /// The callbacks that wait for answers about images, by request number.
    var imageRequests: [UInt64: (QueueImageAnswer) -> Void] = [:]
    /// The front adapter on the main event loop; nil only while it is being put together.
    package var loop: BrokerLoop? { brokers?.main }
    private(set) var brokers: BrokerLoops?
    let loops: any EventLoopGroup
    /// All event loops with their brokers, the main one first.
    private(set) var places: [LoopPlace] = []
    /// The node is out of service: see `drain`.
    package internal(set) var isDrained = false
    /// Whether clients can be served: the metadata is bootstrapped and this node is part of it.
    package private(set) var isReady = false
    /// The policies at the moment when the node became ready, so that monitoring can tell every later change.
    package private(set) var initialPolicies: Set<PolicyRecord>?
    /// Called when clients can be served: at the start, and after `revive`.
    package var onReady: (() -> Void)?
    /// Set before the start of a node that has definitions to load, and taken back when it has: until then it serves no
    /// clients and founds no cluster.
    package var awaitsDefinitions = false {
        didSet { noteReadiness() }
    }
    /// The product's version.
    package static let version = String(cString: warren_release())
    /// As operators named it, or `cluster_name` of the configuration.
    package var clusterName: String { topology.clusterName ?? configuredName }
    private let configuredName: String
    private var record: NodeRecord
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
    package init(
        replication: ReplicationNode, configuration: BrokerConfiguration, record: NodeRecord,
        defaults: TopologyBootstrap, loops: any EventLoopGroup, logger: Logger,
        onFailure: @escaping (String) -> Void, onRestart: @escaping (String) -> Void
    ) {
        self.replication = replication
        queues = replication.shard.queues
        streamFiles = StreamFileThread(disk: replication.disk, eventLoop: replication.eventLoop)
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
        let others = loops.makeIterator().filter { $0 !== main }
        let brokers = BrokerLoops(
            node: self, configuration: configuration, main: EventLoopExecutor(main),
            others: others.map { EventLoopExecutor($0) }, logger: logger, seed: .random(in: .min ... .max), now: .now)
        self.brokers = brokers
        places = zip([main] + others, brokers.accessors).map { LoopPlace(eventLoop: $0, broker: $1) }
    }

    /// Runs `body` with the shard that hosts a group. See `WorkerShards.withShard(of:_:)`.
    package func withShard<Value>(of group: GroupID, _ body: (Shard) throws -> Value) rethrows -> Value {
        try replication.shard.workers.withShard(of: group, body)
    }

    /// Has the shard of a group flushed, because `withShard` has left it work.
    package func setNeedsFlush(of group: GroupID) {
        replication.shard.workers.run(for: group) { _ in }
        setNeedsFlush()
    }

    /// Ends the work on the files of streams, before the node's store is closed.
    package func closeStreamFiles() -> EventLoopFuture<Void> { streamFiles.stop() }

    private func noteReadiness() {
        guard !isReady, isAnnounced, topology.isBootstrapped, !awaitsDefinitions else { return }
        isReady = true
        initialPolicies = topology.allPolicies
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

    /// Updates this node's entry in the metadata if its peer address has changed. The caller repeats the call from time
    /// to time, so a proposal that fails is not retried here.
    package func announceAddresses(of record: NodeRecord) {
        self.record = record
        guard isAnnounced, !isAnnouncing, topology.node(nodeID)?.peerAddress != record.peerAddress else { return }
        isAnnouncing = true
        propose(.registerNode(record)) { [weak self] _ in self?.isAnnouncing = false }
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
    package var nodeID: NodeID { replication.shard.node }
    package var incarnation: Incarnation { replication.shard.incarnation }
    package var members: [NodeID] { replication.shard.clusterMembers }
    package var topology: Topology { replication.shard.topology }

    package func leader(of group: GroupID) -> (node: NodeID?, term: Term) { replication.leader(of: group) }

    package func commandRoom(to node: NodeID) -> Int? { replication.shard.commandRoom(to: node) }

    package func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        queues.send(message, group: group, to: node, now: .now)
        setNeedsFlush()
    }

    package func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        requests.propose(command, completion)
    }

    package func confirmMetadata(_ completion: @escaping (Bool) -> Void) { requests.confirm(completion) }

    package func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        if gateway.node == nodeID {
            brokers?.take(.gatewayMessage(payload, from: nodeID, loop: gateway.shard))
            setNeedsFlush()
        } else {
            replication.sendToGateway(of: gateway.node, loop: gateway.shard, payload)
        }
    }

    package func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        setNeedsFlush()
        try replication.shard.receive(fromGateway: frame, on: sender, for: .mqttStore, group: group, now: .now)
    }

    package func isUp(_ node: NodeID) -> Bool { replication.isUp(node) }
    package func hasEnded(_ node: NodeID) -> Bool { replication.shard.hasEnded(node) }
    package func isLinked(_ node: NodeID) -> Bool { replication.shard.isLinked(node) }

    package func setNeedsFlush() { replication.setNeedsFlush() }

    package func trace(_ trace: String, in group: GroupID) {
        replication.shard.tracer.trace(trace, in: group)
        setNeedsFlush()
    }

    package func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool) {
        replication.shard.note(alarm, isRaised: isRaised)
        if alarm == .disk { replication.setDiskAlarm(isRaised) }
    }

    package var instant: Instant { .now }

    package func newSecret() -> String { Secret.new() }

    package var wallTime: WallTime { .now }

    package func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        replication.eventLoop.schedule(after: delay, action)
    }
}

extension NodeBroker: ReplicationNodeDelegate {
    /// Everything that the brokers gathered leaves.
    package func flush(now: Instant) {
        brokers?.flush()
        requests.flush()
    }

    /// The other event loops hear what the tick brought.
    package func flushed() { brokers?.flushed() }

    package func deliver(_ output: ShardOutput) {
        let queueOutput = output.shard == 0 ? queues.takeOutput() : output.workerQueues
        for (id, answer) in queueOutput.images { imageRequests.removeValue(forKey: id)?(answer) }
        if !queueOutput.streamJobs.isEmpty {
            streamFiles.run(queueOutput.streamJobs) { [weak self, number = output.shard] id, result in
                self?.replication.shard.workers.run(on: number, now: .now) {
                    $0.queues.streams.finished(id, result, now: $0.now)
                }
                self?.setNeedsFlush()
            }
        }
        output.forEachNews(with: queueOutput) { take($0) }
    }

    package func observe(_ event: NodeEvent) { take(NodeNews(event)) }

    /// Tells the brokers, and announces this node until the cluster knows it.
    package func take(_ news: NodeNews) {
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
    package func failed(_ reason: String) { onFailure(reason) }

    /// Starts the process anew through `onRestart`.
    package func restart(_ reason: String) { onRestart(reason) }
}
