package import Gateway
import NodeTypes
package import Primitives
import Replication
package import Topology

/// Tracks the metadata proposals and checks of a node's gateways until events from the shard complete them.
package final class MetadataRequests {
    private struct Proposal {
        let command: TopologyCommand
        let completion: (Result<TopologyOutcome, ProposeFailure>) -> Void
    }

    private let shard: Shard
    private let leases: LeaseKeeper
    private unowned let node: any BrokerNode
    /// Calls its argument when all event loops have applied what the shard has applied.
    private let whenAllApplied: (@escaping () -> Void) -> Void
    /// The pending proposals, by request counter.
    private var proposals: [UInt64: Proposal] = [:]
    /// The completions of pending metadata queries to the shard, by query number.
    private var queries: [UInt64: (Bool) -> Void] = [:]
    /// The callers that share the metadata check that starts at the end of this tick.
    private var pendingChecks: [(Bool) -> Void] = []
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    /// - Parameter node: must outlive this.
    init(
        _ shard: Shard, node: any BrokerNode, leases: LeaseKeeper,
        whenAllApplied: @escaping (@escaping () -> Void) -> Void
    ) {
        self.shard = shard
        self.node = node
        self.leases = leases
        self.whenAllApplied = whenAllApplied
    }

    /// See ``Gateway/BrokerNode/propose(_:completion:)``.
    package func propose(
        _ command: TopologyCommand, _ completion: @escaping (Result<TopologyOutcome, ProposeFailure>) -> Void
    ) {
        let proposal = Proposal(command: command, completion: completion)
        guard shard.topology.outcome(ofRepeating: command) != nil else {
            return submit(proposal)
        }
        // A repeated declaration needs no log entry, but this replica may lack a deletion that was acknowledged.
        let answerOrPropose = { [self] (isCurrent: Bool) in
            guard isCurrent, let outcome = shard.topology.outcome(ofRepeating: command) else { return submit(proposal) }
            answer([(proposal, outcome)])
        }
        if planted(.staleRepeatAnswered) { answerOrPropose(true) } else { confirm(answerOrPropose) }
    }

    private func submit(_ proposal: Proposal) {
        proposals[shard.propose(proposal.command, now: node.instant).counter] = proposal
        node.setNeedsFlush()
    }

    /// See ``Gateway/BrokerNode/confirmMetadata(_:)``.
    package func confirm(_ completion: @escaping (Bool) -> Void) {
        pendingChecks.append(completion)
        node.setNeedsFlush()
    }

    /// Starts one metadata check for all waiting callers. Call it after the gateways have flushed.
    package func flush() {
        guard !pendingChecks.isEmpty else { return }
        let checkCallbacks = pendingChecks
        pendingChecks = []
        queries[shard.at(node.instant).metadataQueries.confirmMetadata()] = { [whenAllApplied] isCurrent in
            whenAllApplied { for completion in checkCallbacks { completion(isCurrent) } }
        }
    }

    /// Handles a node event. Call it after the gateways and the `LeaseKeeper` have handled that event.
    package func handle(_ event: GatewayEvent) {
        switch event {
        case .topologyApplied(let applied):
            let localEntries = applied.filter {
                $0.request.node == shard.node && $0.request.incarnation == shard.incarnation
            }
            answer(
                localEntries.compactMap { entry in
                    proposals.removeValue(forKey: entry.request.counter).map { ($0, entry.outcome) }
                })
        case .topologyExpired(let counter): proposals.removeValue(forKey: counter)?.completion(.failure(.unavailable))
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
        if planted(.answeredForMainLoop) { report() } else { whenAllApplied(report) }
    }

    private func answer(_ completedProposals: [(Proposal, TopologyOutcome)]) {
        var answers: [() -> Void] = []
        for (proposal, outcome) in completedProposals {
            guard !planted(.answeredByOne) else {
                proposal.completion(.success(outcome))
                continue
            }
            let answer = fencedAnswer(to: proposal, outcome)
            // Other nodes only publish to this queue, and they check their metadata if they lack a generated name.
            if case .queue(let record, created: true) = outcome, record.isExclusive, record.isServerNamed,
                shard.topology.isEnabled(.verifiedReplies)
            {
                whenAllApplied(answer)
            } else {
                answers.append(answer)
            }
        }
        guard !answers.isEmpty else { return }
        // Wait for the followers to apply the change, because the client may use another node next.
        queries[shard.at(node.instant).metadataQueries.awaitFollowers()] = { [whenAllApplied] _ in
            whenAllApplied { for answer in answers { answer() } }
        }
        node.setNeedsFlush()
    }

    /// A repeated route waits for its fence too, because the original may not have been answered yet.
    private func fencedAnswer(to proposal: Proposal, _ outcome: TopologyOutcome) -> () -> Void {
        let route = planted(.boundBeforeFence) ? nil : NewRoute(requestedBy: proposal.command, in: shard.topology)
        return { [leases] in
            // Look the route up only now, because a repetition can arrive before `leases` has heard of the original.
            leases.whenRoutesFenced(through: route.map(leases.barrier) ?? .zero) {
                proposal.completion($0 ? .success(outcome) : .failure(.unavailable))
            }
        }
    }
}
