package import Logging
package import Primitives
import QueueClient
package import QueueHost
import Replication

/// The brokers of all event loops of a node, for what the node learns on the main one: the broker there hears of it at
/// once, the others at the end of the tick, in the same order.
package final class BrokerLoops {
    /// The broker of the main loop, which has the node's replicas besides.
    package let main: BrokerLoop
    private let mainLoop: any LoopExecutor
    /// To the other loops; that with the number N stands at N - 1.
    let links: [LoopLink]
    let connectionCount = ConnectionCount()
    /// The alarm that the other loops know of.
    private var toldAlarm: String?
    /// How many `LoopNews.topology` the other loops were told.
    private var toldSteps: UInt64 = 0
    /// What waits until all loops have taken so many of them.
    private var answers = Ring<(after: UInt64, answer: () -> Void)>()
    /// Whose commands take the room on the peer links first: in turn, so that nobody takes all of it.
    private var areOthersFirst = false
    /// The nodes that are down, and whose processes are not known to have ended.
    private var suspects: [NodeID] = []

    /// Called on the main loop, before the node learns anything.
    ///
    /// - Parameters:
    ///   - node: must outlive the brokers.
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

    /// One accessor for the broker of each event loop, the main loop first. Each must be called on its own loop, and
    /// returns nil only while that loop is being put together.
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

    /// Everything that the brokers gathered leaves.
    package func flush() {
        while let first = answers.first, haveAllFollowed(first.after) {
            answers.popFirst()
            first.answer()
        }
        if areOthersFirst { for link in links { link.forward() } }
        main.flush()
        if !areOthersFirst { for link in links { link.forward() } }
    }

    /// The tick is over: the other loops hear what it brought.
    package func flushed() {
        guard !links.isEmpty else { return }
        areOthersFirst.toggle()
        if main.alarms.reason != toldAlarm {
            toldAlarm = main.alarms.reason
            tell(.alarm(main.alarms.reason))
        }
        for link in links { link.flush() }
    }

    // MARK: What the node learns

    /// Tells the loops that it is for.
    package func take(_ news: NodeNews) {
        switch news {
        case .leaderMessage(_, _, _, let loop?):
            if loop == 0 { main.take(news) } else { link(to: loop)?.tell(.node(news)) }
        case .gatewayMessage(_, _, let loop):
            // A reply address can name a loop that this node had before a restart. The main loop answers for it that
            // there is no such channel.
            if let link = link(to: loop) { link.tell(.node(news)) } else { main.take(news) }
        case .tick, .leaderChanged, .leaderMessage, .nodeUp, .nodeDown, .linkReset:
            main.take(news)
            tell(.node(news))
            followSuspects(news)
        case .topologyStepped(let steps):
            guard !links.isEmpty else { return }
            toldSteps += 1
            tell(.topology(steps, members: main.node.members))
        // The others have copies of the topology and windows of their own.
        case .topologyApplied, .topologyExpired, .metadataAnswer, .metadataInquiry, .deadLettersWait, .linkDrained,
            .logSpaceChanged:
            main.take(news)
        }
    }

    private func followSuspects(_ news: NodeNews) {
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
}
