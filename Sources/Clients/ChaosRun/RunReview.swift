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

    /// The maximum number of clients, and of queues, in the terminal and on the page. The JSON report has all.
    static let rowLimit = 50

    package let outcome: Outcome
    let run: RunEvidence
    let clients: [ClientReview]
    let otherFindings: [Finding]
    let account: RunAccount
    /// What the account cannot tell, apart from that of single clients.
    private let unverified: [String]
    /// The affected connections, by fault ID.
    let hits: [Int: [ConnectionRecord]]

    package init(_ run: RunEvidence, outcome: Outcome, ignoring ignored: [Finding.Kind]) {
        self.run = run
        self.outcome = outcome
        account = RunAccount(run)
        let histories = ClientHistory.all(in: run)
        let shares = AccountReview(account, of: run, histories: histories, hasExited: outcome.hasExitedByItself).shares
        clients = histories.enumerated().map {
            ClientReview($1, shares[$0] ?? .init(), in: run, outcome: outcome, ignoring: ignored)
        }
        hits = Dictionary(grouping: histories.flatMap(\.recoveries), by: \.fault.id).mapValues { $0.flatMap(\.hit) }
        otherFindings = shares[nil]?.findings.filter { !ignored.contains($0.kind) } ?? []
        let protocols = run.unobservedProtocols
        unverified =
            (shares[nil]?.unverified.prefix(Self.rowLimit) ?? [])
            + (protocols.isEmpty
                ? [] : ["The messages of \(protocols.listed()): only AMQP 0-9-1 over plain TCP is followed."])
            + (run.messages.isIncomplete ? ["Some messages: there were too many names or unconfirmed ones."] : [])
    }

    package var faultCount: Int { run.faults.count }
    var findingCount: Int { clients.sum(\.findings.count) + otherFindings.count }

    var lost: Int { (clients.flatMap(\.findings) + otherFindings).sum(\.lost) }
    /// Whether the fate of every message is known.
    var isAccountComplete: Bool { unverified.isEmpty && clients.allSatisfy(\.unverified.isEmpty) }

    private var failures: [String] {
        var failures: [String] = []
        if lost > 0 { failures.append("the application lost \(lost.counted("message"))") }
        let faultyClients = clients.filter { !$0.findings.isEmpty }.map(\.history.name)
        if findingCount > 0 {
            let names = faultyClients.count > 3 ? faultyClients.count.counted("client") : faultyClients.listed()
            failures.append("the review has \(findingCount.counted("finding"))\(names.isEmpty ? "" : " in " + names)")
        }
        if outcome.hasExitedByItself && outcome.status != 0 {
            failures.append("the command exited with \(outcome.status)")
        }
        return failures + run.crashedNodes.map { "node \($0) exited unexpectedly" }
            + [run.earlyEndReason].compactMap(\.self)
    }

    var isClean: Bool { failures.isEmpty && !hits.isEmpty && isAccountComplete }

    var verdict: String {
        guard failures.isEmpty else { return "FAILED: " + failures.joined(separator: "; ") + "." }
        guard !hits.isEmpty else { return "UNKNOWN: no fault hit a client, so the run has tested nothing." }
        guard isAccountComplete else { return "UNKNOWN: there is no finding, but not every message is accounted for." }
        let end =
            outcome.hasExitedByItself
            ? "" : outcome == .timedOut ? ", until --timeout ended the command" : ", until the command was ended"
        return "\(clients.count.counted("client")) came through \(hits.count.counted("fault")) without a finding\(end)."
    }

    /// The questions that the run as a whole could not answer.
    var unanswered: [String] {
        let reason =
            clients.isEmpty
            ? "no client connected to the addresses in AMQP_URLS and the other variables" : "no fault hit a connection"
        return (hits.isEmpty ? ["How the application handles a fault: \(reason)."] : []) + run.gaps.sorted()
            + unverified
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
