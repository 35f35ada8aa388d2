import Gateway
import Logging
import NodeTypes
import Primitives
import QueueClient
import Topology

/// An event loop that serves clients and hosts no replicas. It owns a gateway, and acts as its proxy for the node.
///
/// Requests to the main loop and events from it cross threads in batches, once per tick. The loop shares the records of
/// the topology with the main loop, and keeps its own routing tables.
final class ClientLoop {
    /// The most bytes per destination node that may be in transit to the main loop, or wait there for the peer link.
    /// The last message may exceed this limit.
    static let window = 4 << 20

    let nodeID: NodeID
    let incarnation: Incarnation
    private(set) var topology: Topology
    private var peers: PeerStates
    /// Nil only during initialization.
    private(set) var gateway: GatewayLoop?
    private let executor: any LoopExecutor
    private let main: LoopConfined<([LoopRequest]) -> Void>

    private var requests: [LoopRequest] = []
    private var isFlushScheduled = false
    private var isFlushing = false
    private var isStopped = false
    private var lastProposal: UInt64 = 0
    private var completions: [UInt64: (Result<TopologyOutcome, ProposeFailure>) -> Void] = [:]
    private var lastCheckID: UInt64 = 0
    private var pendingChecks: [UInt64: (Bool) -> Void] = [:]
    /// The callbacks of `whenSent` for each node, oldest first.
    private var sentCallbacks: [NodeID: Ring<() -> Void>] = [:]
    private var peerLinkEpochs: [NodeID: PeerLinkEpoch] = [:]
    /// The bytes for each destination node that the main loop has not yet reported as sent or dropped.
    private var unsentBytes: [NodeID: Int] = [:]

    /// - Parameters:
    ///   - gateway: the ID of this loop.
    ///   - topology: the current state; the main loop sends all later changes.
    ///   - main: handles this loop's requests on the main loop.
    init(
        gatewayID: GatewayID, incarnation: Incarnation, topology: Topology, members: [NodeID],
        configuration: BrokerConfiguration, bridge: (any TopicBridge.Type)?, connectionCount: ConnectionCount,
        executor: any LoopExecutor,
        main: LoopConfined<([LoopRequest]) -> Void>, logger: Logger, now: Instant
    ) {
        nodeID = gatewayID.node
        self.incarnation = incarnation
        self.topology = topology
        peers = PeerStates(members: members, up: [gatewayID.node])
        self.executor = executor
        self.main = main
        gateway = GatewayLoop(
            node: self, configuration: configuration, bridge: bridge, logger: logger, loop: gatewayID.loop,
            connectionCount: connectionCount, seed: executor.newSeed(), now: now)
    }

    /// Ends a tick: flushes the gateway, and sends the buffered requests to the main loop.
    private func flush() {
        isFlushScheduled = false
        isFlushing = true
        gateway?.flush()
        isFlushing = false
        guard !requests.isEmpty else { return }
        let batch = requests
        requests = []
        if isStopped { return }
        main.execute { receive in receive(batch) }
    }

    private func enqueueRequest(_ request: LoopRequest) {
        requests.append(request)
        if !isFlushing { setNeedsFlush() }
    }

    // MARK: Node events

    func receive(_ events: [LoopEvent]) {
        // Send the resulting requests right after this batch, unless a flush is already scheduled.
        let isFlushDue = isFlushScheduled
        isFlushScheduled = true
        for event in events { receive(event) }
        if !isFlushDue { flush() }
    }

    /// Stops sending requests to the main loop, because the node is shutting down.
    func stop() { isStopped = true }

    private func receive(_ event: LoopEvent) {
        guard let gateway else { return }
        switch event {
        // The tick may have waited here. Only this loop's own clock shows that it was stalled.
        case .node(.tick): gateway.receive(.tick(executor.instant))
        case .node(let event):
            if let node = event.lostPeerLink { peerLinkEpochs[node, default: 0] += 1 }
            gateway.receive(event)
        case .topology(let steps):
            for step in steps { applyTopologyStep(step, gateway) }
            enqueueRequest(.topologyApplied)
        case .proposed(let proposal, let result): completions.removeValue(forKey: proposal)?(result)
        case .metadataConfirmed(let checkID, let isCurrent): pendingChecks.removeValue(forKey: checkID)?(isCurrent)
        case .taken(let bytes, let node):
            let before = unsentBytes[node, default: 0]
            unsentBytes[node] = before - bytes
            if before >= ClientLoop.window { gateway.receive(.peerLinkDrained(node)) }
        case .delivered(let bytes): enqueueRequest(.received(bytes))
        case .markerPassed(let node): if let done = sentCallbacks[node]?.popFirst() { done() }
        case .alarms(let active): gateway.alarms.setActive(active)
        case .lease(let status): gateway.lease.update(status)
        case .peers(let states): peers = states
        }
    }

    private func applyTopologyStep(_ step: TopologyStep, _ gateway: GatewayLoop) {
        switch step {
        case .applied(let version): gateway.receive(.topologyApplied(topology.follow(version)))
        case .replaced(let newer):
            let changes = topology.changes(to: newer)
            topology = newer
            gateway.topologyChanged(changes)
        }
    }
}

extension ClientLoop: BrokerNode {
    /// Only the main loop knows leaders; it answers with an event. Guessing could pick a member that is cut off.
    func leader(of group: GroupID) -> (node: NodeID?, term: Term) {
        if gateway?.planted(.leaderGuessed) == true, let members = topology.queue(group: group)?.members,
            !members.contains(nodeID)
        {
            return (members.first(where: isUp), .zero)
        }
        enqueueRequest(.findLeader(group))
        return (nil, .zero)
    }

    func expediteElection(of group: GroupID) { enqueueRequest(.expediteElection(group)) }
    func wakeQueue(_ group: GroupID) { enqueueRequest(.wakeQueue(group)) }
    func trace(_ trace: String, in group: GroupID) { enqueueRequest(.trace(trace, in: group)) }

    func commandBudget(to node: NodeID) -> Int? {
        let budget = ClientLoop.window - unsentBytes[node, default: 0]
        return budget > 0 ? budget : nil
    }

    func send(_ message: ClientMessage, group: GroupID, to node: NodeID) {
        send(.client(message, group: group), to: node)
    }

    func whenSent(to node: NodeID, _ done: @escaping () -> Void) {
        sentCallbacks[node, default: Ring()].append(done)
        send(.marker, to: node)
    }

    private func send(_ outbound: OutboundMessage, to node: NodeID) {
        unsentBytes[node, default: 0] += outbound.byteCount
        enqueueRequest(.send(outbound, to: node, peerLinkEpochs[node, default: 0]))
    }

    func propose(
        _ command: TopologyCommand, completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        lastProposal += 1
        completions[lastProposal] = completion
        enqueueRequest(.propose(lastProposal, command))
    }

    func confirmMetadata(_ completion: @escaping (Bool) -> Void) {
        lastCheckID += 1
        pendingChecks[lastCheckID] = completion
        enqueueRequest(.confirmMetadata(lastCheckID))
    }

    func sendToGateway(_ gatewayID: GatewayID, _ payload: Bytes) {
        send(.gateway(payload, loop: gatewayID.loop), to: gatewayID.node)
    }

    func sendToMQTTStore(_ group: GroupID, _ frame: Bytes, from sender: NodeID) throws(DecodingFailure) {
        throw .invalid("event loop of a frame for an MQTT store")
    }

    var members: [NodeID] { peers.members }
    func isUp(_ node: NodeID) -> Bool { peers.up.contains(node) }
    func isLinked(_ node: NodeID) -> Bool { peers.linked.contains(node) }
    func hasEnded(_ node: NodeID) -> Bool { peers.ended.contains(node) }

    // These do nothing here: only the main loop sends to other loops, measures resources and gets peers' reports.
    func setBackedUp(loop: UInt16, _ isBackedUp: Bool) {}
    func alarmChanged(_ alarm: NodeAlarm, isRaised: Bool) {}
    func setAlarmedNodes(_ nodes: [NodeID]) {}
    func countKeys(_ done: @escaping ([Int]) -> Void) {}
    func forgetKeys(above ceiling: Int, for node: NodeID, logger: Logger) {}

    func setNeedsFlush() {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        LoopConfined(self, to: executor).execute { $0.flush() }
    }

    var instant: Instant { executor.instant }
    var wallTime: WallTime { executor.wallTime }
    var clockCorrection: Int64 { peers.clockCorrection }
    func newSecret() -> String { executor.newSecret() }
    func schedule(after delay: Interval, _ action: @escaping () -> Void) { executor.schedule(after: delay, action) }
}
