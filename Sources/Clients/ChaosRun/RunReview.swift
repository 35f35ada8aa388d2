import Bench
import ClientObserver
import LocalCluster
import ManagementFormat
import Primitives

/// The result of a run: its faults, and the review of each client.
package struct RunReview: Sendable {
    package enum Outcome: Equatable, Sendable {
        case exited(Int32)
        /// The command exited after this program had received a signal.
        case interrupted(Int32)
        case timedOut

        /// False after a signal or timeout(1), whose exit status says nothing about the command's error handling.
        var hasExitedByItself: Bool { self == .exited(status) && ![124, 130, 137, 143].contains(status) }

        /// A timeout has status 124, as with timeout(1).
        package var status: Int32 {
            switch self {
            case .exited(let status), .interrupted(let status): status
            case .timedOut: 124
            }
        }
    }

    package let outcome: Outcome
    let run: RunEvidence
    let clients: [ClientReview]
    let otherFindings: [Finding]
    let accounts: [QueueAccount]
    /// The affected connections, by fault ID.
    let hits: [Int: [ConnectionRecord]]

    package init(_ run: RunEvidence, outcome: Outcome, ignoring ignored: [Finding.Kind]) {
        self.run = run
        self.outcome = outcome
        accounts = QueueAccount.all(in: run)
        let histories = ClientHistory.all(in: run)
        clients = histories.map { ClientReview($0, in: run, outcome: outcome, ignoring: ignored) }
        hits = Dictionary(grouping: histories.flatMap(\.recoveries), by: \.fault.id).mapValues { $0.flatMap(\.hit) }
        let candidates = histories.filter { $0.total(\.uncheckedExchanges.count) > 0 }.map(\.name)
        let dropped = run.unroutableTotal - run.connections.sum(\.activity.broadcasts)
        let isAttributed = run.connections.contains { run.unroutable[$0.id] ?? 0 > $0.activity.broadcasts }
        let evidence =
            "The nodes dropped \(dropped.counted("message")) that matched no queue: dead letters, or "
            + "messages from closed channels of \(candidates.count > 5 ? "any client" : candidates.listed("or"))."
        let isUnexplained = dropped > 0 && !isAttributed && !ignored.contains(.unroutable)
        otherFindings = isUnexplained ? [Finding(kind: .unroutable, causedHarm: true, evidence: evidence)] : []
    }

    package var faultCount: Int { run.faults.count }
    var findingCount: Int { clients.sum(\.findings.count) + otherFindings.count }

    /// The questions that the run as a whole could not answer.
    var unanswered: [String] {
        let reason =
            clients.isEmpty
            ? "no client connected to the addresses in AMQP_URLS and the other variables" : "no fault hit a connection"
        return (hits.isEmpty ? ["How the application handles a fault: \(reason)."] : []) + run.gaps.sorted()
            + (run.messages.isIncomplete
                ? ["Some messages: there were too many keys, queues or unconfirmed ones."] : [])
            + (run.earlyEndReason.map { ["The rest of the run: \($0)."] } ?? [])
    }

    package func failureReasons(isStrict: Bool, minimumFaults: Int?) -> [String] {
        var reasons: [String] = []
        if case let minimum = minimumFaults ?? (isStrict ? 1 : 0), hits.count < minimum {
            reasons.append("\(hits.count.counted("fault")) hit a client, and at least \(minimum) had to")
        }
        guard isStrict else { return reasons }
        if let earlyEndReason = run.earlyEndReason { reasons.append(earlyEndReason) }
        if findingCount > 0 { reasons.append("the review has \(findingCount.counted("finding"))") }
        return reasons + run.crashedNodes.map { "node \($0) exited unexpectedly" }
    }
}
