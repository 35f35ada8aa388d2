import ArgumentParser
import ManagementClient
import ManagementFormat

struct AwaitQuorumCommand: ReadingCommand {
    static let configuration = CommandConfiguration(
        commandName: "await-online-quorum-plus-one",
        abstract: "Waits until the node can stop without any queue or the cluster's metadata losing its quorum.",
        discussion: """
            Run this command before you stop a node for maintenance. Exits with 1 if the timeout expires first.
            """)

    /// With `--before-stop`, how long a reason that waiting cannot resolve must last. Elections take less time.
    private static let giveUpDelay = Duration.seconds(3)

    @Option(help: "How long to wait, in seconds.")
    var timeout = 60

    @Flag(
        help: """
            For a node that will stop anyway, as in a preStop hook: wait only while waiting can help, then name what \
            has no quorum without the node, and exit with 0. Needs no login.
            """)
    var beforeStop = false

    @Option(help: "With --before-stop, how many seconds to wait for members that are down or drained. (default: 120)")
    var downTimeout: Int?

    @OptionGroup var connection: NodeOptions

    var concernsOneNode: Bool { true }
    var silenceLimit: Duration { .seconds(max(beforeStop ? min(timeout, 30) : timeout, 1)) }

    func validate() throws {
        guard beforeStop || downTimeout == nil else { throw ValidationError("--down-timeout needs --before-stop.") }
        guard downTimeout ?? 0 >= 0 else { throw ValidationError("--down-timeout must not be negative.") }
    }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        if beforeStop { return try await waitBeforeStop(client) }
        var reason = ""
        let isSafe = try await Polling.wait(seconds: timeout) { () async throws(ManagementFailure) in
            let answer = try await client.check(["node-is-quorum-critical"])
            reason = answer.reason
            return answer.isOk
        }
        if !isSafe { printError(reason) }
        return isSafe
    }

    private func waitBeforeStop(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        var lastCatchingUpAt = ContinuousClock.now
        var lastResolvableAt = lastCatchingUpAt
        var reportedObstacles: Set<[StopBlockingReason]> = []
        var lines: [String] = []
        var drained: Set<String> = []
        var allStoppingSince: ContinuousClock.Instant?
        let mayStop = try await Polling.wait(seconds: timeout) { () async throws(ManagementFailure) in
            let report = try await fetchStopReport(client)
            let obstacles = report.reasons
            let now = ContinuousClock.now
            lines = report.lines
            // If the whole cluster is being stopped, the node that was drained first will not return. Without this
            // rule, all others would wait for it until the timeout. A node that has merely crashed may return.
            drained.formUnion(report.drained)
            if !drained.isEmpty && report.others_stopping && drained.isSuperset(of: report.unreachable) {
                allStoppingSince = allStoppingSince ?? now
            }
            // The other hooks must see this one before its node is gone.
            if let allStoppingSince { return now - allStoppingSince >= .seconds(1) }
            if obstacles.contains(.catchingUp) { lastCatchingUpAt = now }
            let membersMayReturn = now - lastCatchingUpAt < .seconds(downTimeout ?? 120)
            guard obstacles.contains(.catchingUp) || (obstacles.contains(.membersUnavailable) && membersMayReturn)
            else {
                return obstacles.allSatisfy { $0 == .tooFewMembers }
                    || now - lastResolvableAt >= AwaitQuorumCommand.giveUpDelay
            }
            lastResolvableAt = now
            if reportedObstacles.insert(obstacles).inserted {
                printError("waiting for " + lines.joined(separator: "; "))
            }
            return false
        }
        if !lines.isEmpty, let reportWithQueues = try? await StopReport(client, namingQueues: true),
            !reportWithQueues.lines.isEmpty
        {
            lines = reportWithQueues.lines
        }
        for line in lines { printError("\(mayStop ? "giving up on" : "timed out waiting for") \(line)") }
        return mayStop
    }

    /// Repeats a failed request, because the node is stopped as soon as this command ends.
    private func fetchStopReport(_ client: ManagementClient) async throws(ManagementFailure) -> StopReport {
        for _ in 0..<2 {
            if let report = try? await StopReport(client) { return report }
            try? await Task.sleep(for: .seconds(1))
        }
        return try await StopReport(client)
    }
}
