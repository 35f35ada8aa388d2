package import Gateway
package import Logging
import NodeTypes
package import Primitives

/// Distributes a node's events to the gateways of all its event loops. The main loop's gateway receives each event
/// immediately. The others receive them at the end of the tick, in the same order.
package final class GatewayLoops {
    package let main: GatewayLoop
    private let mainLoop: any LoopExecutor
    /// The channels to the other loops. Loop N is at index N - 1.
    let channels: [LoopChannel]
    package let connectionCount = ConnectionCount()
    private var sentAlarms = ClusterAlarms()
    /// The number of `LoopEvent.topology` events that were sent to the other loops.
    private var sentSteps: UInt64 = 0
    /// Callbacks that wait until all loops have applied `after` topology events.
    private var appliedCallbacks = Ring<(after: UInt64, answer: () -> Void)>()
    /// Whether the other loops send before the main loop. It alternates so that neither monopolizes the peer links.
    private var areOthersFirst = false
    private var sentPeers = PeerStates()

    /// Must be called on the main loop, before the node produces any event.
    ///
    /// - Parameters:
    ///   - node: must outlive the gateways.
    ///   - main: the loop that all calls are made on.
    ///   - others: the node's other event loops.
    package init(
        node: any BrokerNode, configuration: BrokerConfiguration, bridge: (any TopicBridge.Type)?,
        main: any LoopExecutor, others: [any LoopExecutor],
        logger: Logger, seed: UInt64, now: Instant
    ) {
        mainLoop = main
        var configuration = configuration
        configuration.eventLoops = 1 + others.count
        self.main = GatewayLoop(
            node: node, configuration: configuration, bridge: bridge, logger: logger,
            connectionCount: connectionCount, seed: seed, now: now)
        channels = others.enumerated().map { [connectionCount] index, other in
            LoopChannel(
                node: node, loop: UInt16(index + 1), configuration: configuration, bridge: bridge,
                connectionCount: connectionCount,
                executor: other, mainLoop: main, logger: logger, now: now)
        }
    }

    /// One accessor for the gateway of each event loop, the main loop first. Each must be called on its own loop, and
    /// returns nil only while that loop is being initialized.
    package var accessors: [@Sendable () -> GatewayLoop?] {
        let confined = LoopConfined(main, to: mainLoop)
        let first: @Sendable () -> GatewayLoop? = { confined.value }
        return [first] + channels.map(\.accessor)
    }

    private func broadcast(_ event: LoopEvent) {
        for channel in channels { channel.post(event) }
    }

    private func channel(to loop: UInt16) -> LoopChannel? {
        loop > 0 && Int(loop) <= channels.count ? channels[Int(loop) - 1] : nil
    }

    // MARK: Ticks

    /// Runs the callbacks that are due, and sends the gateways' buffered output.
    package func flush() {
        while let first = appliedCallbacks.first, haveAllApplied(first.after) {
            appliedCallbacks.popFirst()
            first.answer()
        }
        if areOthersFirst { for channel in channels { channel.forward() } }
        main.flush()
        if !areOthersFirst { for channel in channels { channel.forward() } }
    }

    /// Ends the tick by sending its events to the other loops.
    package func flushed() {
        guard !channels.isEmpty else { return }
        areOthersFirst.toggle()
        if main.alarms.active != sentAlarms {
            sentAlarms = main.alarms.active
            broadcast(.alarms(sentAlarms))
        }
        for channel in channels { channel.flush() }
    }

    // MARK: Node events

    package func receive(_ event: GatewayEvent) {
        switch event {
        case .leaderMessage(_, _, _, let loop?):
            if loop == 0 { main.receive(event) } else { channel(to: loop)?.post(.node(event)) }
        case .gatewayMessage(_, _, let loop):
            // A reply address can name a loop that this node had before a restart. The main loop then answers that
            // there is no such channel.
            if let channel = channel(to: loop) { channel.post(.node(event)) } else { main.receive(event) }
        case .tick, .liveness(.up), .liveness(.suspected), .peerLinkReset:
            sharePeers(with: event)
            fallthrough
        case .leaderChanged, .leaderMessage, .votedFor, .liveness:
            main.receive(event)
            broadcast(.node(event))
        case .topologyStepped(let steps):
            guard !channels.isEmpty else { return }
            sentSteps += 1
            sharePeers(with: event)
            broadcast(.topology(steps))
        // Only the main loop needs these. The others have their own topology copies and flow control windows.
        case .topologyApplied, .topologyExpired, .metadataAnswer, .metadataSyncRequest, .deadLettersWait, .moveOverdue,
            .peerLinkDrained,
            .logSpaceChanged:
            main.receive(event)
        }
    }

    /// Sends changed peer states to the other loops, before `event`.
    private func sharePeers(with event: GatewayEvent) {
        guard !channels.isEmpty else { return }
        let node = main.node
        let members = node.members
        // A peer can be up before it is a member.
        var knownNodes = Set(members + sentPeers.up + sentPeers.ended + [node.nodeID])
        if case .liveness(.up(let peer, _)) = event { knownNodes.insert(peer) }
        let sortedNodes = knownNodes.sorted()
        let peers = PeerStates(
            members: members, up: sortedNodes.filter(node.isUp), linked: sortedNodes.filter(node.isLinked),
            ended: sortedNodes.filter(node.hasEnded), clockCorrection: node.clockCorrection)
        guard peers != sentPeers else { return }
        sentPeers = peers
        broadcast(.peers(peers))
    }

    package func setLease(_ status: LeaseStatus) {
        broadcast(.lease(status))
        main.lease.update(status)
    }

    /// Calls `answer` once every loop has applied the topology that the main loop has now. A client that is told of a
    /// change may rely on it at once through another connection, on any loop.
    package func whenAllApplied(_ answer: @escaping () -> Void) {
        // Queue the callback only if a loop has yet to report, because only that report triggers the next flush.
        if appliedCallbacks.isEmpty && haveAllApplied(sentSteps) {
            answer()
        } else {
            appliedCallbacks.append((sentSteps, answer))
        }
    }

    private func haveAllApplied(_ steps: UInt64) -> Bool { channels.allSatisfy { $0.appliedSteps >= steps } }

    package func stop() { for channel in channels { channel.stop() } }
}
