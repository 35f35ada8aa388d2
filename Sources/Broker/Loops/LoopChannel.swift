import Gateway
import Logging
import Primitives
import QueueClient

/// The main loop's end of the channel to a client loop. It executes that loop's requests and sends it node events.
final class LoopChannel {
    private unowned let node: any BrokerNode
    private let loop: UInt16
    /// Holds nil until the client loop is initialized.
    private let client: LoopConfined<ClientLoop?>
    private var isStopped = false
    private var events: [LoopEvent] = []
    private var peerLinkEpochs: [NodeID: PeerLinkEpoch] = [:]
    /// The messages that wait for capacity on each peer link, in order. Bounded by `ClientLoop.window`.
    private var waitingMessages: [NodeID: Ring<OutboundMessage>] = [:]
    /// The bytes sent or dropped for each destination node that have not been reported to the client loop.
    private var releasedBytes: [NodeID: Int] = [:]
    /// At this value of `bytesInTransit`, this node's leaders stop delivering to the loop. The loop cannot pause a slow
    /// client's deliveries until it has processed those in transit.
    private let deliveryWindow: Int
    /// The bytes from this node's leaders that the client loop is not known to have handled.
    private var bytesInTransit = 0 {
        didSet {
            let isBackedUp = bytesInTransit >= deliveryWindow
            if isBackedUp != (oldValue >= deliveryWindow) { node.setBackedUp(loop: loop, isBackedUp) }
        }
    }
    /// The part of `bytesInTransit` that no `LoopEvent.delivered` covers yet.
    private var unannouncedBytes = 0
    /// The number of `LoopEvent.topology` events that the client loop has applied.
    private(set) var appliedSteps: UInt64 = 0

    /// Creates the client loop. Must be called on the main loop.
    ///
    /// - Parameters:
    ///   - node: handles the client loop's requests.
    ///   - loop: the client loop's number within the node, from 1.
    ///   - executor: runs the client loop.
    init(
        node: any BrokerNode, loop: UInt16, configuration: BrokerConfiguration, bridge: (any TopicBridge.Type)?,
        connectionCount: ConnectionCount,
        executor: any LoopExecutor, mainLoop: any LoopExecutor, logger: Logger, now: Instant
    ) {
        self.node = node
        self.loop = loop
        deliveryWindow = max(1, configuration.backlogLimit / 2)
        client = LoopConfined(nil, to: executor)
        let gatewayID = GatewayID(node: node.nodeID, loop: loop)
        let incarnation = node.incarnation
        let (topology, members) = (node.topology, node.members)
        let main = LoopConfined<([LoopRequest]) -> Void>({ [weak self] in self?.receive($0) }, to: mainLoop)
        executor.execute { [client] in
            client.value = ClientLoop(
                gatewayID: gatewayID, incarnation: incarnation, topology: topology, members: members,
                configuration: configuration, bridge: bridge, connectionCount: connectionCount, executor: executor,
                main: main,
                logger: logger, now: now)
        }
    }

    /// Returns the client loop's gateway, and must be called on that loop.
    var accessor: @Sendable () -> GatewayLoop? { { [client] in client.value?.gateway } }

    // MARK: Events

    /// Buffers an event for the client loop until the end of the tick.
    func post(_ event: LoopEvent) {
        if case .node(let event) = event, let node = event.lostPeerLink {
            // Messages that the client loop sends to that node before it receives this event are dropped too.
            peerLinkEpochs[node, default: 0] += 1
            for outbound in waitingMessages.removeValue(forKey: node) ?? Ring() { count(outbound, for: node) }
        }
        events.append(event)
        guard case .node(.leaderMessage(let message, _, node.nodeID, _)) = event else { return }
        let size = message.sizeHint
        bytesInTransit += size
        unannouncedBytes += size
        guard unannouncedBytes >= deliveryWindow / 2 else { return }
        events.append(.delivered(unannouncedBytes))
        unannouncedBytes = 0
    }

    /// Sends the buffered events to the client loop at the end of a tick.
    func flush() {
        guard !isStopped else { return }
        let isDue = !events.isEmpty || releasedBytes.contains { $0.value >= ClientLoop.window / 2 }
        guard isDue else { return }
        for (node, bytes) in releasedBytes.sorted(by: { $0.key < $1.key }) { events.append(.taken(bytes, for: node)) }
        releasedBytes.removeAll(keepingCapacity: true)
        let batch = events
        events = []
        client.execute { $0?.receive(batch) }
    }

    /// Called at shutdown. Later requests are ignored, and the client loop gets no more ticks or other events.
    func stop() {
        isStopped = true
        client.execute { $0?.stop() }
    }

    // MARK: Requests

    func receive(_ requests: [LoopRequest]) {
        guard !isStopped else { return }
        for request in requests { receive(request) }
        node.setNeedsFlush()
    }

    private func receive(_ request: LoopRequest) {
        switch request {
        case .send(let outbound, let receiver, let epoch):
            guard epoch == peerLinkEpochs[receiver, default: 0] else { return count(outbound, for: receiver) }
            if waitingMessages[receiver] == nil, let budget = node.commandBudget(to: receiver), budget > 0 {
                send(outbound, to: receiver)
            } else {
                waitingMessages[receiver, default: Ring()].append(outbound)
                forward(to: receiver)
            }
        case .received(let bytes): bytesInTransit -= bytes
        case .topologyApplied: appliedSteps += 1
        case .propose(let proposal, let command):
            node.propose(command) { [weak self] result in self?.post(.proposed(proposal, result)) }
        case .confirmMetadata(let checkID):
            node.confirmMetadata { [weak self] in self?.post(.metadataConfirmed(checkID, $0)) }
        case .expediteElection(let group): node.expediteElection(of: group)
        case .wakeQueue(let group): node.wakeQueue(group)
        case .trace(let trace, let group): node.trace(trace, in: group)
        case .findLeader(let group):
            let (leader, term) = node.leader(of: group)
            post(.node(.leaderChanged(group, leader, term)))
        }
    }

    /// Sends held messages while their peer links have capacity.
    func forward() {
        for receiver in waitingMessages.keys.sorted() { forward(to: receiver) }
    }

    private func forward(to receiver: NodeID) {
        while let first = waitingMessages[receiver]?.first {
            // Nil: the peer link is full and reports when it has drained. Zero: continue in the next tick.
            guard let budget = node.commandBudget(to: receiver) else { return }
            guard budget > 0 else { return node.setNeedsFlush() }
            waitingMessages[receiver]?.popFirst()
            send(first, to: receiver)
        }
        waitingMessages[receiver] = nil
    }

    private func send(_ outbound: OutboundMessage, to receiver: NodeID) {
        switch outbound {
        case .client(let message, let group): node.send(message, group: group, to: receiver)
        case .gateway(let payload, let loop):
            node.sendToGateway(GatewayID(node: receiver, loop: loop), payload)
        case .marker: break
        }
        count(outbound, for: receiver)
    }

    private func count(_ outbound: OutboundMessage, for node: NodeID) {
        if case .marker = outbound { events.append(.markerPassed(node)) }
        let bytes = outbound.byteCount
        if bytes > 0 { releasedBytes[node, default: 0] += bytes }
    }
}
