import Gateway
import Logging
import MQTTServer
import MQTTStore
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The production brokers of a process's event loops, joined to the shard as `NodeBroker` and `ReplicationNode` do it.
final class SimulatedBroker {
    unowned let process: SimulatedProcess
    private var brokers: BrokerLoops!
    private var requests: MetadataRequests!
    /// The broker of the main loop.
    var loop: BrokerLoop { brokers.main }
    /// The brokers of all loops that have started, the main one first.
    var loops: [BrokerLoop] { brokers.accessors.compactMap { $0() } }

    init(_ process: SimulatedProcess, seed: UInt64) {
        self.process = process
        var random = SeededRandom(seed: seed)
        let plan = LoopPlan(process.simulation.options)
        // Now and then a node restarts with fewer loops.
        let count = random.oneIn(4) ? 1 + random.next(below: plan.mostLoops) : plan.mostLoops
        let executors: [any LoopExecutor] = (0..<count).map { _ in
            SimulatedLoop(process, plan: plan, seed: random.next())
        }
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 2_048
        if process.simulation.retryCycle != nil { configuration.deadLetterWindow = RetryCycle.deadLetterWindow }
        if process.simulation.mqtt != nil { configuration.topicBridge = MQTTRouter.self }
        configuration.mqtt.maxSessionExpiry = .max
        configuration.queueDefaults.batchesAdaptively = process.simulation.options.shards > 1
        configuration.eventLoops = executors.count
        brokers = BrokerLoops(
            node: self, configuration: configuration, main: executors[0], others: Array(executors.dropFirst()),
            logger: Logger(label: "broker", factory: { _ in SwiftLogNoOpLogHandler() }), seed: random.next(),
            now: process.now)
        loop.planted.activeBug = process.simulation.plant?.brokerBug
        requests = MetadataRequests(process.shard, node: self) { [unowned self] in brokers.whenAllKnow($0) }
        requests.planted = loop.planted
    }

    /// The copy of the topology on the loop that is furthest behind. Clients may rely on what it contains.
    var oldestTopology: Topology { loops.map(\.node.topology).min { $0.lastApplied < $1.lastApplied } ?? topology }

    /// Makes the brokers release their queues when the process ends, so that no reference cycle is left in memory.
    func crash() {
        for loop in loops {
            for queue in loop.node.topology.queues {
                loop.take(.leaderMessage(.groupGone, group: queue.group, from: nodeID, loop: nil))
            }
        }
    }

    func plant(_ bug: MQTTBug) {
        for loop in loops { (loop.bridge as? MQTTRouter)?.planted.activeBug = bug }
    }

    /// Sends everything that the brokers have gathered.
    func flush() {
        brokers.flush()
        requests.flush()
    }

    /// Tells the other loops what the tick has brought.
    func flushed() { brokers.flushed() }

    func take(_ news: NodeNews) {
        if case .leaderMessage(let message, let group, let node, _) = news {
            process.simulation.trace.tell("\(process.node) heard of \(group) from \(node): \(message)")
        }
        brokers.take(news)
        requests.take(news)
    }
}

extension SimulatedBroker: BrokerNode {
    var nodeID: NodeID { process.node }
    var incarnation: Incarnation { process.shard.incarnation }
    var members: [NodeID] { process.shard.clusterMembers }
    var topology: Topology { process.shard.topology }

    func leader(of group: GroupID) -> (node: NodeID?, term: Term) { process.shard.leader(of: group) }
    func commandRoom(to node: NodeID) -> Int? { process.shard.commandRoom(to: node) }
    func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        process.send(message, group: group, to: node)
        process.setNeedsFlush()
    }

    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        requests.propose(command, completion)
    }

    func confirmMetadata(_ completion: @escaping (Bool) -> Void) { requests.confirm(completion) }

    func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        if gateway.node == nodeID {
            brokers.take(.gatewayMessage(payload, from: nodeID, loop: gateway.shard))
        } else {
            process.shard.sendToGateway(of: gateway.node, loop: gateway.shard, payload)
        }
        process.setNeedsFlush()
    }

    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        process.setNeedsFlush()
        try process.shard.receive(fromGateway: frame, on: sender, for: .mqttStore, group: group, now: process.now)
    }

    func isUp(_ node: NodeID) -> Bool { process.shard.isUp(node) }
    func hasEnded(_ node: NodeID) -> Bool { process.shard.hasEnded(node) }
    func isLinked(_ node: NodeID) -> Bool { process.shard.isLinked(node) }
    func setNeedsFlush() { process.setNeedsFlush() }
    var instant: Instant { process.now }
    var wallTime: WallTime { process.wall }
    func newSecret() -> String { "secret" }
    func schedule(after delay: Interval, _ action: @escaping () -> Void) { process.loop(after: delay, action) }
}
