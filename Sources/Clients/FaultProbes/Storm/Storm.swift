package import Bench
import NIOCore
import Primitives

/// Injects faults into a cluster under load and checks every message, like Jepsen's total-queue test. Publishers with
/// confirms and consumers with manual acks use all nodes, reconnect and resend, while other clients change metadata. At
/// the end, the cluster is healed, restarted and drained.
package struct Storm: Sendable {
    private let options: StormOptions
    private let progress: @Sendable (String) -> Void

    /// - Parameter progress: receives a line when a fault begins, a round ends, or healing fails after an error.
    /// - Throws: as `StormOptions.validate`.
    package init(options: StormOptions, progress: @escaping @Sendable (String) -> Void = { _ in }) throws(BenchError) {
        try options.validate()
        self.options = options
        self.progress = progress
    }

    /// Heals all faults, restarts stopped nodes and deletes the queues before it returns, even if cancelled. A
    /// cancellation during the faults ends them, and the messages are still checked.
    ///
    /// - Throws: `BenchError` if the storm cannot run, `CancellationError`. Violations are in the report.
    package func run() async throws -> StormReport { try await withEventLoop { try await run(on: $0) } }

    private func run(on eventLoop: any EventLoop) async throws -> StormReport {
        let run = UInt32.random(in: 0...UInt32.max)
        let injector = FaultInjector(commands: options.commands, nodes: options.addresses.count)
        try await injector.prepare(for: options.faults)
        let state = StormState(run: run, options: options)
        let queues = state.queueSet(options.addresses)
        let workers = MetadataWorkers(options: options, run: run, eventLoop: eventLoop)
        var createdClients: StormClients?
        do {
            let server = try await queues.declare(on: eventLoop)
            let clients = try StormClients(options: options, state: state, server: server, eventLoop: eventLoop)
            createdClients = clients
            try await clients.start()
            try await workers.open()
            var report = StormReport(options: options)
            report.server = server
            try await withTaskCancellationHandler {
                try await runRounds(injector, clients, into: &report)
            } onCancel: {
                // Healing ends the commands that keep a fault in effect, which lets `runRounds` return.
                Task { try await injector.endFaults() }
            }
            // Use a separate task, so that the messages are checked even after a cancellation.
            return try await Task { [report] in
                var report = try await healAndRestart(report, injector, clients)
                let registers = await workers.close(within: options.drainTimeout)
                report = try await drainAndCheck(report, injector, clients)
                // A stream keeps the messages that were read.
                var drainedQueues = queues
                drainedQueues.names.removeAll { name in state.queues.contains { $0.isStream && $0.name == name } }
                report.left = try await drainedQueues.messageCount(on: eventLoop)
                report = try await clients.fill(report)
                for register in registers { report.add(register) }
                await clients.close()
                await queues.delete(on: eventLoop)
                return report
            }.value
        } catch {
            // The cleanup must finish even if the run is cancelled.
            await Task { [createdClients] in
                for problem in (try? await injector.heal()) ?? [] { progress(TerminalText.wrap(problem)) }
                _ = await workers.close(within: 5)
                await createdClients?.close()
                await queues.delete(on: eventLoop)
            }.value
            throw error
        }
    }

    private func runRounds(_ injector: FaultInjector, _ clients: StormClients, into report: inout StormReport)
        async throws
    {
        var plan = StormPlan(seed: options.seed, kinds: options.faults, nodes: options.addresses.count)
        let start = Instant.now()
        _ = try await clients.endRound()
        try await clients.beginTimeline(at: start)
        var isOver = false
        while !isOver {
            let round = plan.next()
            report.rounds += 1
            report.atRisk = min(report.atRisk ?? .max, try await clients.messagesAtRisk())
            for fault in round.faults { logProgress(fault.text, since: start) }
            let began = Instant.now() - start
            var (injected, ended) = (round.faults, began)
            do {
                let results = try await inject(round.faults, injector, clients)
                ended = Instant.now() - start
                // After a cancellation the fault commands fail, which must not be reported as a problem.
                try Task.checkCancellation()
                injected = zip(round.faults, results).filter { $1.wasInjected }.map(\.0)
                for case (let fault, (_, let problem?)) in zip(round.faults, results) {
                    report.problems.append("\(fault.text): \(problem)")
                }
                let terminatedNodes = round.faults.reduce(Set<Int>()) {
                    $0.union($1.terminatedNodes(nodes: options.addresses.count))
                }
                report.problems += try await injector.restartExitedNodes(except: terminatedNodes)
                try await pause(seconds: round.quietPeriod.inSeconds)
                isOver = (Instant.now() - start).inSeconds >= options.seconds
                if isOver { try await clients.awaitService() }
            } catch  where Task.isCancelled {
                (isOver, report.isInterrupted) = (true, true)
                if ended == began { ended = Instant.now() - start }
            }
            for fault in injected { report.faults[fault.kind, default: 0] += 1 }
            let longest = try await clients.endRound()
            let names = injected.isEmpty ? "skipped" : injected.map(\.text).joined(separator: "; ")
            var record = StormRoundRecord(faults: names, began: began, ended: ended, outage: longest.gap.length)
            record.label = injected.isEmpty ? names : injected.map(\.label).joined(separator: " + ")
            record.outageBegan = longest.gap.began - start
            report.roundRecords.append(record)
            logProgress(logRound(longest, round.faults.count - injected.count, in: &report, start), since: start)
        }
        report.seconds = (Instant.now() - start).inSeconds
        report.timeline = try await clients.endTimeline()
    }

    /// Heals the cluster, and restarts all nodes unless the storm was interrupted.
    private func healAndRestart(_ report: StormReport, _ injector: FaultInjector, _ clients: StormClients) async throws
        -> StormReport
    {
        var report = report
        let start = Instant(nanoseconds: Instant.now().nanoseconds - Interval(inSeconds: report.seconds).nanoseconds)
        if report.isInterrupted {
            progress("Interrupted; healing the cluster and checking every message.")
            // Messages cannot be checked on a cluster that stays broken.
            guard try await injector.heal().isEmpty else { throw CancellationError() }
        } else {
            // Healing would restart a node that crashed after the last round, and hide the crash.
            report.problems += try await injector.restartExitedNodes(except: [])
            report.problems += try await injector.heal()
            logProgress("all faults healed", since: start)
            report.problems += try await injector.restartAll()
            logProgress("all nodes killed and restarted; draining the queues and checking every message", since: start)
        }
        // This restart is part of the final check, so its outage is not reported.
        _ = try await clients.endRound()
        return report
    }

    private func inject(
        _ faults: [StormFault], _ injector: FaultInjector, _ clients: StormClients
    ) async throws -> [(wasInjected: Bool, problem: String?)] {
        try await withThrowingTaskGroup(of: (Int, Bool, String?).self) { group in
            for (index, fault) in faults.enumerated() {
                group.addTask {
                    if fault.kind == .disconnect { try await clients.disconnect(fault.node) }
                    let outcome = try await injector.injectAndHeal(fault)
                    return (index, outcome.wasInjected, outcome.problem)
                }
            }
            var outcomes = [(wasInjected: Bool, problem: String?)](repeating: (false, nil), count: faults.count)
            for try await (index, wasInjected, problem) in group { outcomes[index] = (wasInjected, problem) }
            return outcomes
        }
    }

    private func logRound(
        _ longest: (queue: Int, gap: GapMeter.Gap), _ omitted: Int, in report: inout StormReport, _ start: Instant
    ) -> String {
        if longest.gap.length > report.longestOutage {
            report.longestOutage = longest.gap.length
            report.longestOutageQueue = longest.queue
            report.longestOutageAt = longest.gap.began - start
        }
        let skipRemark = omitted > 0 ? "; fault skipped because the cluster was degraded" : ""
        return "  ended; longest outage \(longest.gap.length.phrase)\(skipRemark)"
    }

    /// Drains the queues, evaluates the ledger, and checks for leftover messages.
    private func drainAndCheck(_ report: StormReport, _ injector: FaultInjector, _ clients: StormClients) async throws
        -> StormReport
    {
        var report = report
        let missing = try await clients.drain()
        if missing > 0 {
            report.problems.append(
                "\(missing) confirmed messages were not delivered although their queues had consumers")
        }
        _ = try await clients.endRound(isOver: true)
        try await clients.consumeLeftovers()
        report.problems += try await injector.restartExitedNodes(except: [])
        return report
    }

    private func logProgress(_ text: String, since start: Instant) {
        let time = (Instant.now() - start).inSeconds.fixed(1)
        progress(String(repeating: " ", count: max(0, 7 - time.count)) + time + " s  " + text)
    }
}
