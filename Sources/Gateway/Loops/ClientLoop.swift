import Logging
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// One of a node's event loops that serve clients and have no replicas: its broker, and the node as it is known there.
///
/// What it wants of the node, and what the node learns, is gathered and crosses the threads once per tick. The loop has
/// a copy of the topology of its own, which takes the same steps.
final class ClientLoop {
    /// Bytes for one node that may be under way to the main loop, or wait there for the link. The last
    /// message may exceed it.
    static let window = 4 << 20

    let nodeID: NodeID
    let incarnation: Incarnation
    private(set) var topology: Topology
    private(set) var members: [NodeID]
    /// Nil only while the loop is being put together.
    private(set) var broker: BrokerLoop?
    private let executor: any LoopExecutor
    private let main: LoopConfined<([LoopRequest]) -> Void>

    /// To leave with the end of the tick.
    private var requests: [LoopRequest] = []
    private var isFlushScheduled = false
    private var isFlushing = false
    private var isStopped = false
    private var lastProposal: UInt64 = 0
    private var completions: [UInt64: (Result<TopologyOutcome, ProposeFailure>) -> Void] = [:]
    private var lastQuestion: UInt64 = 0
    /// Questions about the metadata, by number.
    private var uncertain: [UInt64: (Bool) -> Void] = [:]
    private var nodesUp: Set<NodeID> = []
    private var endedNodes: Set<NodeID> = []
    private var linkAges: [NodeID: LinkAge] = [:]
    /// Bytes, by the node that they are for, that the main loop has not said to be gone.
    private var waiting: [NodeID: Int] = [:]

    /// - Parameters:
    ///   - gateway: this loop.
    ///   - topology: the present state; the main loop tells all that follows.
    ///   - main: takes this loop's requests on the main loop.
    init(
        gateway: GatewayID, incarnation: Incarnation, topology: Topology, configuration: BrokerConfiguration,
        connectionCount: ConnectionCount, executor: any LoopExecutor, main: LoopConfined<([LoopRequest]) -> Void>,
        logger: Logger, now: Instant
    ) {
        nodeID = gateway.node
        self.incarnation = incarnation
        self.topology = topology
        members = topology.nodes.map(\.id)
        self.executor = executor
        self.main = main
        broker = BrokerLoop(
            node: self, configuration: configuration, logger: logger, shard: gateway.shard,
            connectionCount: connectionCount, seed: executor.newSeed(), now: now)
    }

    /// The end of a tick: what was gathered leaves.
    private func flush() {
        isFlushScheduled = false
        isFlushing = true
        broker?.flush()
        isFlushing = false
        guard !requests.isEmpty else { return }
        let batch = requests
        requests = []
        if isStopped { return }
        main.execute { take in take(batch) }
    }

    private func ask(_ request: LoopRequest) {
        requests.append(request)
        if !isFlushing { setNeedsFlush() }
    }

    // MARK: What the node learns

    func take(_ news: [LoopNews]) {
        // What comes of it leaves at once, unless a flush is to come anyway.
        let isFlushDue = isFlushScheduled
        isFlushScheduled = true
        for one in news { take(one) }
        if !isFlushDue { flush() }
    }

    /// The node stops, and hears nothing more.
    func stop() { isStopped = true }

    private func take(_ news: LoopNews) {
        guard let broker else { return }
        switch news {
        case .node(let news):
            noteLinks(news)
            broker.take(news)
        case .topology(let steps, let members):
            self.members = members
            for step in steps { follow(step, broker) }
            ask(.followed)
        case .proposed(let proposal, let result): completions.removeValue(forKey: proposal)?(result)
        case .metadataConfirmed(let question, let isCurrent): uncertain.removeValue(forKey: question)?(isCurrent)
        case .taken(let bytes, let node):
            let before = waiting[node, default: 0]
            waiting[node] = before - bytes
            if before >= ClientLoop.window { broker.take(.linkDrained(node)) }
        case .alarm(let reason): broker.setAlarm(reason)
        case .lease(let status): broker.lease.update(status)
        case .nodeEnded(let node): endedNodes.insert(node)
        }
    }

    private func noteLinks(_ news: NodeNews) {
        switch news {
        case .nodeUp(let node):
            nodesUp.insert(node)
            endedNodes.remove(node)
        case .nodeDown(let node):
            nodesUp.remove(node)
            linkAges[node, default: 0] += 1
        case .linkReset(let node): linkAges[node, default: 0] += 1
        default: break
        }
    }

    private func follow(_ step: TopologyStep, _ broker: BrokerLoop) {
        switch step {
        case .entry(let entry): broker.take(.topologyApplied(topology.apply(entry)))
        case .replaced(let newer):
            let changes = topology.changes(to: newer)
            topology = newer
            broker.topologyChanged(changes)
        }
    }
}

extension ClientLoop: BrokerNode {
    func leader(of group: GroupID) -> (node: NodeID?, term: Term) {
        let members = topology.queue(group: group)?.members ?? []
        if members.contains(nodeID) {
            ask(.findLeader(group))
            return (nil, .zero)
        }
        return (members.first { isUp($0) }, .zero)
    }

    func expediteElection(of group: GroupID) { ask(.expediteElection(group)) }

    func commandRoom(to node: NodeID) -> Int? {
        let room = ClientLoop.window - waiting[node, default: 0]
        return room > 0 ? room : nil
    }

    func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        send(.client(message, group: group), to: node)
    }

    private func send(_ parcel: LoopParcel, to node: NodeID) {
        waiting[node, default: 0] += parcel.byteCount
        ask(.send(parcel, to: node, linkAges[node, default: 0]))
    }

    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        lastProposal += 1
        completions[lastProposal] = completion
        ask(.propose(lastProposal, command))
    }

    func confirmMetadata(_ completion: @escaping (Bool) -> Void) {
        lastQuestion += 1
        uncertain[lastQuestion] = completion
        ask(.confirmMetadata(lastQuestion))
    }

    func sendToGateway(_ gateway: GatewayID, _ payload: Bytes) {
        send(.gateway(payload, shard: gateway.shard), to: gateway.node)
    }

    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        throw .invalid("event loop of a frame for an MQTT store")
    }

    func isUp(_ node: NodeID) -> Bool { node == nodeID || nodesUp.contains(node) }

    func hasEnded(_ node: NodeID) -> Bool { endedNodes.contains(node) }

    func setNeedsFlush() {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        LoopConfined(self, to: executor).execute { $0.flush() }
    }

    var instant: Instant { executor.instant }
    var wallTime: WallTime { executor.wallTime }
    func newSecret() -> String { executor.newSecret() }
    func schedule(after delay: Interval, _ action: @escaping () -> Void) { executor.schedule(after: delay, action) }
}
