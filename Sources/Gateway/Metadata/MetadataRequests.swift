package import Primitives
package import QueueHost
package import Replication
package import Topology

/// What the brokers of a node have asked of the cluster's metadata, until the shard's news answer it.
package final class MetadataRequests {
    private let shard: Shard
    private unowned let node: any BrokerNode
    /// Calls its argument when all event loops have what the shard has applied.
    private let whenAllKnow: (@escaping () -> Void) -> Void
    /// Changes under way, by their counters.
    private var completions: [UInt64: (Result<TopologyOutcome, ProposeFailure>) -> Void] = [:]
    /// What the shard was asked, by number.
    private var questions: [UInt64: (Bool) -> Void] = [:]
    /// Who waits for the question that leaves with the tick: it is the same for all.
    private var uncertain: [(Bool) -> Void] = []
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package var planted = BugSwitch<BrokerBug>()

    /// - Parameter node: must outlive this.
    package init(
        _ shard: Shard, node: any BrokerNode, whenAllKnow: @escaping (@escaping () -> Void) -> Void
    ) {
        self.shard = shard
        self.node = node
        self.whenAllKnow = whenAllKnow
    }

    /// See ``BrokerNode/propose(_:completion:)``.
    package func propose(
        _ command: TopologyCommand, _ completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        completions[shard.propose(command, now: node.instant).counter] = completion
        node.setNeedsFlush()
    }

    /// See ``BrokerNode/confirmMetadata(_:)``.
    package func confirm(_ completion: @escaping (Bool) -> Void) {
        uncertain.append(completion)
        node.setNeedsFlush()
    }

    /// To be called when the brokers have flushed.
    package func flush() {
        guard !uncertain.isEmpty else { return }
        let waiting = uncertain
        uncertain = []
        questions[shard.metadataQueries.confirmMetadata(now: node.instant)] = { [whenAllKnow] isCurrent in
            whenAllKnow { for completion in waiting { completion(isCurrent) } }
        }
    }

    /// To be called when the brokers have taken the news.
    package func take(_ news: NodeNews) {
        switch news {
        case .topologyApplied(let applied): answer(applied)
        case .topologyExpired(let counter): completions.removeValue(forKey: counter)?(.failure(.unavailable))
        case .metadataAnswer(let question, let isSo): questions.removeValue(forKey: question)?(isSo)
        case .metadataInquiry(let inquiry): answer(inquiry)
        default: break
        }
    }

    /// Tells another node that this one has applied a change, once that is true of all event loops.
    private func answer(_ inquiry: MetadataInquiry) {
        let report = { [shard, unowned node] in
            shard.metadataQueries.answer(inquiry)
            node.setNeedsFlush()
        }
        if planted(.reportsForMainLoop) { report() } else { whenAllKnow(report) }
    }

    private func answer(_ applied: [TopologyApplied]) {
        var answers: [() -> Void] = []
        for one in applied where one.request.node == shard.node && one.request.incarnation == shard.incarnation {
            guard let completion = completions.removeValue(forKey: one.request.counter) else { continue }
            answers.append { completion(.success(one.outcome)) }
        }
        guard !answers.isEmpty else { return }
        if planted(.answersAlone) { return answers.forEach { $0() } }
        // What is answered holds everywhere: its client may go on through another node.
        questions[shard.metadataQueries.awaitFollowers(now: node.instant)] = { [whenAllKnow] _ in
            whenAllKnow { for answer in answers { answer() } }
        }
        node.setNeedsFlush()
    }
}
