import Gateway
import Logging
import NIOCore
import NIOEmbedded
import NodeRuntime
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// One node of a `FakeCluster`.
final class FakeNode: BrokerNode {
    let nodeID: NodeID
    let incarnation = Incarnation(1)
    var topology = Topology()
    private unowned let cluster: FakeCluster
    var members: [NodeID] { cluster.nodes.map(\.nodeID) }
    private(set) var brokers: GatewayLoops!
    /// The broker of the main loop.
    var broker: GatewayLoop { brokers.main }
    let eventLoop = EmbeddedEventLoop()
    /// The other event loops.
    private var clientLoops: [EmbeddedEventLoop] = []
    var wantsFlush = false
    /// Bytes of commands that each other node takes in a tick; nil for links that are backed up.
    var peerBudget: Int? = Int.max
    /// Bytes of commands that went to other nodes in this tick.
    private var forwarded = 0
    /// The most that went in any tick.
    private(set) var mostForwarded = 0

    init(_ id: NodeID, _ cluster: FakeCluster) {
        nodeID = id
        self.cluster = cluster
    }

    func start(_ configuration: BrokerConfiguration, loops: Int) {
        clientLoops = (1..<loops).map { _ in EmbeddedEventLoop() }
        brokers = GatewayLoops(
            node: self, configuration: configuration, main: EventLoopExecutor(eventLoop),
            others: clientLoops.map { EventLoopExecutor($0) },
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }), seed: UInt64(nodeID.rawValue),
            now: cluster.now)
    }

    /// A tick.
    func flush() {
        wantsFlush = false
        forwarded = 0
        brokers.flush()
    }

    /// Lets the loops hear of each other what there is to hear.
    func runLoops() {
        brokers.flushed()
        for loop in clientLoops { loop.run() }
        eventLoop.run()
    }

    func waitAMoment() {
        let moment = TimeAmount.milliseconds(4)
        for loop in [eventLoop] + clientLoops { loop.advanceTime(by: moment) }
        runLoops()
    }

    /// The broker of an event loop, by its number.
    func broker(on loop: Int) -> GatewayLoop {
        runLoops()
        return brokers.accessors[loop]()!
    }

    func commandBudget(to node: NodeID) -> Int? {
        node == nodeID ? Int.max : peerBudget.map { max(0, $0 - forwarded) }
    }

    func leader(of group: GroupID) -> (node: NodeID?, term: Term) {
        guard let queue = cluster.queues[group] else { return (nil, .zero) }
        return (queue.leader, queue.term)
    }

    func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        if node != nodeID, case .commands(let commands) = message {
            forwarded += commands.batch.byteCount
            mostForwarded = max(mostForwarded, forwarded)
        }
        cluster.deliver(message, group, from: nodeID, to: node)
    }

    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        cluster.propose(self, command, completion)
    }

    func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) { cluster.post(payload, from: nodeID, to: gateway) }

    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        preconditionFailure("a fake cluster has no MQTT stores")
    }

    func isUp(_ node: NodeID) -> Bool { true }

    var unlinked: Set<NodeID> = []
    func isLinked(_ node: NodeID) -> Bool { !unlinked.contains(node) }

    /// Answers whether the copy of the topology is as new as any.
    var isCurrent: () -> Bool = { true }
    /// Unless nil, those who ask wait here for the test's answer.
    var heldRequests: [(Bool) -> Void]?
    func confirmMetadata(_ completion: @escaping (Bool) -> Void) {
        if heldRequests == nil { completion(isCurrent()) } else { heldRequests?.append(completion) }
    }

    func setNeedsFlush() { wantsFlush = true }

    var instant: Instant { cluster.now }
    var wallTime: WallTime { .now }
    private var secrets = 0
    func newSecret() -> String {
        secrets += 1
        return "secret\(secrets)"
    }
    func schedule(after delay: Interval, _ action: @escaping () -> Void) { eventLoop.schedule(after: delay, action) }
}
