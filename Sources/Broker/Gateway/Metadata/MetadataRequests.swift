package import Primitives
package import QueueHost
package import Replication
package import Topology

/// Tracks the metadata proposals and checks of a node's gateways until events from the shard complete them.
package final class MetadataRequests {
    private let shard: Shard
    private unowned let node: any BrokerNode
    /// Calls its argument when all event loops have what the shard has applied.
    private let whenAllApplied: (@escaping () -> Void) -> Void
    /// The completions of pending proposals, by request counter.
    private var completions: [UInt64: (Result<TopologyOutcome, ProposeFailure>) -> Void] = [:]
    /// The completions of pending metadata queries to the shard, by query number.
    private var queries: [UInt64: (Bool) -> Void] = [:]
    /// The callers that share the metadata check that starts at the end of this tick.
    private var pendingChecks: [(Bool) -> Void] = []
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package var planted = BugSwitch<BrokerBug>()

    /// - Parameter node: must outlive this.
    package init(
        _ shard: Shard, node: any BrokerNode, whenAllApplied: @escaping (@escaping () -> Void) -> Void
    ) {
        self.shard = shard
        self.node = node
        self.whenAllApplied = whenAllApplied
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
        pendingChecks.append(completion)
        node.setNeedsFlush()
    }

    /// Starts one metadata check for all waiting callers. Call it after the gateways have flushed.
    package func flush() {
        guard !pendingChecks.isEmpty else { return }
        let waiting = pendingChecks
        pendingChecks = []
        queries[shard.metadataQueries.confirmMetadata(now: node.instant)] = { [whenAllApplied] isCurrent in
            whenAllApplied { for completion in waiting { completion(isCurrent) } }
        }
    }

    /// Handles a node event. Call it after the gateways have handled that event.
    package func handle(_ event: GatewayEvent) {
        switch event {
        case .topologyApplied(let applied): answer(applied)
        case .topologyExpired(let counter): completions.removeValue(forKey: counter)?(.failure(.unavailable))
        case .metadataAnswer(let checkID, let isConfirmed): queries.removeValue(forKey: checkID)?(isConfirmed)
        case .metadataSyncRequest(let request): answer(request)
        default: break
        }
    }

    /// Tells another node that this one has applied a change, once that is true of all event loops.
    private func answer(_ request: MetadataSyncRequest) {
        let report = { [shard, unowned node] in
            shard.metadataQueries.answer(request)
            node.setNeedsFlush()
        }
        if planted(.reportsForMainLoop) { report() } else { whenAllApplied(report) }
    }

    private func answer(_ applied: [TopologyApplied]) {
        var answers: [() -> Void] = []
        for one in applied where one.request.node == shard.node && one.request.incarnation == shard.incarnation {
            guard let completion = completions.removeValue(forKey: one.request.counter) else { continue }
            answers.append { completion(.success(one.outcome)) }
        }
        guard !answers.isEmpty else { return }
        if planted(.answersAlone) { return answers.forEach { $0() } }
        // Wait for the followers to apply the change, because the client may use another node next.
        queries[shard.metadataQueries.awaitFollowers(now: node.instant)] = { [whenAllApplied] _ in
            whenAllApplied { for answer in answers { answer() } }
        }
        node.setNeedsFlush()
    }
}
