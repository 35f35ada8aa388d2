package import Logging
package import Primitives
import QueueClient
package import QueueHost
import Replication

/// Distributes a node's events to the gateways of all its event loops. The main loop's gateway receives each event
/// immediately. The others receive them at the end of the tick, in the same order.
package final class BrokerLoops {
    /// The gateway of the main loop. That loop also hosts replicas.
    package let main: BrokerLoop
    private let mainLoop: any LoopExecutor
    /// The links to the other loops. Loop N is at index N - 1.
    let links: [LoopLink]
    package let connectionCount = ConnectionCount()
    /// The alarm reason that was last sent to the other loops.
    private var toldAlarm: String?
    /// The number of `LoopNews.topology` events that were sent to the other loops.
    private var toldSteps: UInt64 = 0
    /// Callbacks that wait until all loops have applied `after` topology events.
    private var answers = Ring<(after: UInt64, answer: () -> Void)>()
    /// Whether the other loops send before the main loop. It alternates so that neither monopolizes the peer links.
    private var areOthersFirst = false
    /// The nodes that are down, and whose processes are not known to have ended.
    private var suspects: [NodeID] = []

    /// Must be called on the main loop, before the node produces any event.
    ///
    /// - Parameters:
    ///   - node: must outlive the gateways.
    ///   - main: the loop that all calls are made on.
    ///   - others: the node's other event loops.
    package init(
        node: any BrokerNode, configuration: BrokerConfiguration, main: any LoopExecutor, others: [any LoopExecutor],
        logger: Logger, seed: UInt64, now: Instant
    ) {
        mainLoop = main
        self.main = BrokerLoop(
            node: node, configuration: configuration, logger: logger,
            connectionCount: connectionCount, seed: seed, now: now)
        links = others.enumerated().map { [connectionCount] index, other in
            LoopLink(
                node: node, shard: UInt16(index + 1), configuration: configuration, connectionCount: connectionCount,
                executor: other, mainLoop: main, logger: logger, now: now)
        }
    }

    /// One accessor for the gateway of each event loop, the main loop first. Each must be called on its own loop, and
    /// returns nil only while that loop is being initialized.
    package var accessors: [@Sendable () -> BrokerLoop?] {
        let confined = LoopConfined(main, to: mainLoop)
        let first: @Sendable () -> BrokerLoop? = { confined.value }
        return [first] + links.map(\.accessor)
    }

    private func tell(_ news: LoopNews) {
        for link in links { link.tell(news) }
    }

    private func link(to shard: UInt16) -> LoopLink? {
        shard > 0 && Int(shard) <= links.count ? links[Int(shard) - 1] : nil
    }

    // MARK: Ticks

    /// Runs the callbacks that are due, and sends the gateways' buffered output.
    package func flush() {
        while let first = answers.first, haveAllFollowed(first.after) {
            answers.popFirst()
            first.answer()
        }
        if areOthersFirst { for link in links { link.forward() } }
        main.flush()
        if !areOthersFirst { for link in links { link.forward() } }
    }

    /// Ends the tick by sending its events to the other loops.
    package func flushed() {
        guard !links.isEmpty else { return }
        areOthersFirst.toggle()
        if main.alarms.reason != toldAlarm {
            toldAlarm = main.alarms.reason
            tell(.alarm(main.alarms.reason))
        }
        for link in links { link.flush() }
    }

    // MARK: Node events

    /// Dispatches an event to the loops that it concerns.
    package func take(_ news: GatewayEvent) {
        switch news {
        case .leaderMessage(_, _, _, let loop?):
            if loop == 0 { main.take(news) } else { link(to: loop)?.tell(.node(news)) }
        case .gatewayMessage(_, _, let loop):
            // A reply address can name a loop that this node had before a restart. The main loop answers for it that
            // there is no such channel.
            if let link = link(to: loop) { link.tell(.node(news)) } else { main.take(news) }
        case .tick, .leaderChanged, .leaderMessage, .nodeUp, .nodeDown, .peerLinkReset:
            main.take(news)
            tell(.node(news))
            followSuspects(news)
        case .topologyStepped(let steps):
            guard !links.isEmpty else { return }
            toldSteps += 1
            tell(.topology(steps, members: main.node.members))
        // Only the main loop needs these. The others have their own topology copies and flow control windows.
        case .topologyApplied, .topologyExpired, .metadataAnswer, .metadataSyncRequest, .deadLettersWait,
            .peerLinkDrained,
            .logSpaceChanged:
            main.take(news)
        }
    }

    private func followSuspects(_ news: GatewayEvent) {
        switch news {
        case .nodeDown(let node): if !suspects.contains(node) { suspects.append(node) }
        case .nodeUp(let node): suspects.removeAll { $0 == node }
        case .tick where !suspects.isEmpty:
            for node in suspects where main.node.hasEnded(node) { tell(.nodeEnded(node)) }
            suspects.removeAll(where: main.node.hasEnded)
        default: break
        }
    }

    /// Tells all loops the state of the node's lease.
    package func setLease(_ status: LeaseStatus) {
        tell(.lease(status))
        main.lease.update(status)
    }

    /// Calls `answer` once every loop has applied the topology that the main loop has now. A client that is told of a
    /// change may rely on it at once through another connection, on any loop.
    package func whenAllKnow(_ answer: @escaping () -> Void) {
        // An answer waits only if a loop has yet to report, because that report is what causes the next flush.
        if answers.isEmpty && haveAllFollowed(toldSteps) { answer() } else { answers.append((toldSteps, answer)) }
    }

    private func haveAllFollowed(_ steps: UInt64) -> Bool { links.allSatisfy { $0.followed >= steps } }

    /// Stops the exchange of requests and events with the other loops.
    package func stop() { for link in links { link.stop() } }
}
