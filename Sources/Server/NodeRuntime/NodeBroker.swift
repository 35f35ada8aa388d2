package import Gateway
package import GatewayHost
package import Logging
import Loops
package import NIOCore
import NodeTypes
package import Primitives
package import QueueHost
package import Replication
package import Topology

/// Runs ``GatewayHost/NodeWiring`` on `ReplicationNode`, NIO's event loops and the system's clocks.
///
/// Confined to the node's main event loop.
package final class NodeBroker {
    package let replication: ReplicationNode
    package let queues: QueueService
    private let streamFiles: StreamFileThread
    /// The callbacks of pending requests for queue images (backups), by request number.
    var imageRequests: [UInt64: (QueueImageAnswer) -> Void] = [:]
    var scanChunkRequests: [UInt64: (ScanChunkAnswer) -> Void] = [:]
    var lastScanTicket: UInt64 = 0
    /// The gateway of the main event loop; nil only during initialization.
    package var loop: GatewayLoop? { gateways?.main }
    package private(set) var wiring: NodeWiring!
    var gateways: GatewayLoops? { wiring?.gateways }
    let loops: any EventLoopGroup
    let balancer: ConnectionBalancer
    /// All event loops with their gateways, the main one first.
    private(set) var loopHandles: [LoopHandle] = []
    /// The node is out of service: see `drain`.
    package internal(set) var isDrained = false
    /// Whether the process has begun to shut down.
    package var isStopping = false
    /// Until this time, a stop hook counts as waiting on this node.
    package var stopExpectedUntil = Instant.zero
    /// Whether the listeners are closed because the node is in a minority: see `followMajority`.
    package internal(set) var isCutOff = false
    /// Set while `onReady` reopens listeners, whose addresses the node held before.
    var isReopening = false
    /// Whether clients can be served: the metadata is bootstrapped and this node is part of it.
    package private(set) var isReady = false
    /// The policies at the moment when the node became ready, so that monitoring can detect every later change.
    package private(set) var initialPolicies: Set<PolicyRecord>?
    /// Why optional listeners that the gateways do not own could not be opened.
    package var bindFailures: [String] = []
    /// Called when clients can be served: at the start, after `revive`, and when a majority is back.
    package var onReady: (() -> Void)?
    /// Set before startup if the node has definitions to load, and cleared once they are loaded. While it is set, the
    /// node neither serves clients nor bootstraps a cluster.
    package var awaitsDefinitions = false {
        didSet {
            wiring.announcer.mayBootstrap = !awaitsDefinitions
            updateReadiness()
        }
    }
    /// The name that an operator has set, or else `cluster_name` from the configuration.
    package var clusterName: String { topology.clusterName ?? configuredName }
    private let configuredName: String
    var isAnnounced: Bool { wiring.announcer.isAnnounced }
    private var peersDeadline: Instant?

    /// - Parameters:
    ///   - record: how this node is listed in the cluster's metadata.
    ///   - defaults: the first virtual host and user of a new cluster.
    ///   - loops: the event loops that serve clients, including that of `replication`.
    ///   - onFailure: called with the reason for a fatal error. The process must exit.
    ///   - onRestart: called with the reason when the process must be restarted.
    package init(
        replication: ReplicationNode, configuration: BrokerConfiguration, bridge: (any TopicBridge.Type)? = nil,
        record: NodeRecord,
        defaults: TopologyBootstrap, loops: any EventLoopGroup, logger: Logger,
        onFailure: @escaping (String) -> Void, onRestart: @escaping (String) -> Void
    ) {
        self.replication = replication
        queues = replication.shard.queues
        streamFiles = StreamFileThread(disk: replication.disk, eventLoop: replication.eventLoop)
        configuredName = configuration.clusterName
        replication.onFailure = onFailure
        replication.onRestart = onRestart
        self.loops = loops
        balancer = ConnectionBalancer(loops)
        replication.driver.delegate = self
        let main = replication.eventLoop
        var configuration = configuration
        configuration.eventVirtualHost = defaults.vhost
        let others = loops.makeIterator().filter { $0 !== main }
        let gateways = GatewayLoops(
            node: self, configuration: configuration, bridge: bridge, main: EventLoopExecutor(main),
            others: others.map { EventLoopExecutor($0) }, logger: logger, seed: .random(in: .min ... .max), now: .now)
        wiring = NodeWiring(self, gateways: gateways, record: record, defaults: defaults)
        wiring.announcer.onAnnounced = { [unowned self] in updateReadiness() }
        loopHandles = zip([main] + others, gateways.accessors).map { LoopHandle(eventLoop: $0, gateway: $1) }
    }

    /// Schedules a flush of a group's shard, for reads that were started through `withShard`.
    package func setNeedsFlush(of group: GroupID) {
        replication.shard.workers.run(for: group) { _ in }
        setNeedsFlush()
    }

    /// Stops I/O on stream files. Call it before closing the node's log store.
    package func closeStreamFiles() -> EventLoopFuture<Void> { streamFiles.stop() }

    /// Whether to wait for the other nodes' zones and features, without which a new cluster would misplace its first
    /// queues. The wait ends two seconds after the first call, because some nodes may have no zone, or be down.
    package func awaitsPeers() -> Bool {
        guard shard.expectsZones || shard.expectsFeatures else { return false }
        let deadline = peersDeadline ?? instant + Interval.seconds(2)
        peersDeadline = deadline
        return instant < deadline
    }

    private func updateReadiness() {
        guard !isReady, isAnnounced, topology.isBootstrapped, !awaitsDefinitions else { return }
        guard !shard.isZonePending, !awaitsPeers() else { return }
        invariant(topology.hasReachedFloor, "no announcement is applied below the floor")
        isReady = true
        initialPolicies = topology.allPolicies
        onReady?()
    }

    /// Updates this node's entry in the metadata if its peer address has changed. The caller repeats the call from time
    /// to time, so a proposal that fails is not retried here.
    package func announceAddresses(of record: NodeRecord) { wiring.announcer.announceAddresses(of: record) }
}

extension NodeBroker: WiredNode {
    package var shard: Shard { replication.shard }

    package func setNeedsFlush() { replication.setNeedsFlush() }

    package func setDiskAlarm(_ isRaised: Bool) { replication.driver.setDiskAlarm(isRaised) }

    package var instant: Instant { .now }

    package func newSecret() -> String { Secret.new() }

    package var wallTime: WallTime { .now }

    package func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        replication.eventLoop.schedule(after: delay, action)
    }
}

extension NodeBroker: NodeDelegate {
    package func deliver(_ output: ShardOutput) {
        let queueOutput = output.shard == 0 ? queues.takeOutput() : output.workerQueues
        for (id, answer) in queueOutput.images { imageRequests.removeValue(forKey: id)?(answer) }
        for (ticket, answer) in queueOutput.scanChunks { scanChunkRequests.removeValue(forKey: ticket)?(answer) }
        if !queueOutput.streamJobs.isEmpty {
            streamFiles.run(queueOutput.streamJobs) { [weak self, number = output.shard] id, result in
                self?.replication.shard.at(.now).workers.run(on: number) {
                    $0.queues.streams.finished(id, result, now: $0.now)
                }
                self?.setNeedsFlush()
            }
        }
        output.forEachEvent(with: queueOutput) { wiring.handle($0) }
    }

    package func observe(_ event: NodeEvent) {
        if case .tick = event {
            followMajority()
            updateReadiness()
        }
        wiring.handle(GatewayEvent(event))
    }
}
