package import Bench
import LocalCluster
import Primitives

/// A ``Measurement`` with random faults, like Jepsen's total-queue test. Further publishers and consumers use all
/// nodes, reconnect and resend, while other clients change metadata. At the end, the cluster is healed, restarted and
/// drained.
package final class Storm: @unchecked Sendable {
    private let options: StormOptions
    private let progress: @Sendable (String) -> Void
    private let injector: FaultInjector
    private let clients: StormClients
    private let workers: MetadataWorkers
    private let measurement: Measurement
    private var start = Instant.now()
    private var history = StormReport.History()

    /// - Parameter progress: receives a line when a fault begins, a round ends, or healing fails after an error.
    /// - Throws: as `StormOptions.validate`.
    package init(options: StormOptions, progress: @escaping @Sendable (String) -> Void = { _ in }) throws(BenchError) {
        try options.validate()
        (self.options, self.progress) = (options, progress)
        let prefix = Load.uniqueName("storm-")
        injector = FaultInjector(commands: options.commands, nodes: options.addresses.count)
        (clients, workers) = (
            StormClients(options: options, prefix: prefix), MetadataWorkers(options: options, prefix: prefix)
        )
        var measured = MeasureOptions(addresses: options.addresses, localCluster: options.cluster)
        // After the restart of all nodes, no lost connection can hold a message.
        (measured.rate, measured.holdTime) = (100 * Double(options.addresses.count), .zero)
        measured.drainTimeout = Interval(inSeconds: StormOptions.drainTimeout)
        measurement = Measurement(measured, queues: ["lanes", "backlog", "removed"].map { "\(prefix)-\($0)" })
    }

    /// Heals all faults, restarts stopped nodes and deletes the queues before it returns, even if cancelled. A
    /// cancellation during the faults ends them, and the messages are still checked.
    ///
    /// - Throws: `BenchError` if the storm cannot run, `CancellationError`. Violations are in the report.
    package func run() async throws -> StormReport {
        try await injector.prepare(for: options.faults)
        do {
            try await clients.start()
            try await workers.open()
            try await measurement.begin()
            try await withTaskCancellationHandler(operation: runRounds) {
                // Healing ends the commands that keep a fault in effect, which lets `runRounds` return.
                Task { try await injector.endFaults() }
            }
            // Use a separate task, so that the messages are checked even after a cancellation.
            return try await Task { try await healAndCheck() }.value
        } catch {
            await Task {
                for problem in (try? await injector.heal()) ?? [] { progress(TerminalText.wrap(problem)) }
                _ = await workers.close(within: 5)
                await measurement.cleanUp()
                await clients.load.close()
                await clients.queueSet.delete()
            }.value
            throw error
        }
    }

    private func runRounds() async throws {
        var plan = StormPlan(seed: options.seed, kinds: options.faults, nodes: options.addresses.count)
        start = .now()
        repeat {
            let (round, began) = (plan.next(), Instant.now())
            history.rounds += 1
            history.atRisk = min(history.atRisk ?? .max, try await measurement.messagesAtRisk())
            for fault in round.faults { logProgress(fault.text) }
            var injected = round.faults
            do {
                let results = try await inject(round.faults)
                // After a cancellation the fault commands fail, which must not be reported as a problem.
                try Task.checkCancellation()
                injected = zip(round.faults, results).filter { $1.wasInjected }.map(\.0)
                for case (let fault, (_, let problem?)) in zip(round.faults, results) {
                    history.problems.append("\(fault.text): \(problem)")
                }
                let terminatedNodes = round.faults.flatMap { $0.terminatedNodes(nodes: options.addresses.count) }
                history.problems += try await injector.restartExitedNodes(except: Set(terminatedNodes))
                try await pause(seconds: round.quietPeriod.inSeconds)
            } catch  where Task.isCancelled {
                history.isInterrupted = true
            }
            for fault in injected { history.faults[fault.kind, default: 0] += 1 }
            let run = try await measurement.currentRun()
            let outage = run.log.outages.filter { $0.wait.to > began }.max { $0.length < $1.length }
            let skipRemark =
                injected.count < round.faults.count ? "; fault skipped because the cluster was degraded" : ""
            logProgress(
                "  ended; failover time \(run.phrase(outage))\(outage?.wait.reason.map { " (\($0))" } ?? "")"
                    + skipRemark
            )
        } while !history.isInterrupted && (Instant.now() - start).inSeconds < options.seconds
    }

    private func inject(_ faults: [StormFault]) async throws -> [(wasInjected: Bool, problem: String?)] {
        try await withThrowingTaskGroup(of: (Int, Bool, String?).self) { group in
            for (index, fault) in faults.enumerated() {
                group.addTask { [self] in
                    measurement.announce(.lastingFault, fault.label)
                    defer { measurement.announce(.end, fault.label) }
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

    /// Heals the cluster, restarts all nodes unless the storm was interrupted, and checks every message.
    private func healAndCheck() async throws -> StormReport {
        if history.isInterrupted {
            progress("Interrupted; healing the cluster and checking every message.")
            // Messages cannot be checked on a cluster that stays broken.
            guard try await injector.heal().isEmpty else { throw CancellationError() }
        }
        // The restart of all nodes is part of the final check, so its outage is not reported.
        try await measurement.endTiming()
        history.seconds = (Instant.now() - start).inSeconds
        if !history.isInterrupted {
            // Healing would restart a node that crashed after the last round, and hide the crash.
            history.problems += try await injector.restartExitedNodes(except: [])
            history.problems += try await injector.heal()
            logProgress("all faults healed")
            history.problems += try await injector.restartAll()
            logProgress("all nodes killed and restarted; draining the queues and checking every message")
        }
        async let registers = workers.close(within: StormOptions.drainTimeout)
        async let run = measurement.finish()
        var report = try await clients.drain()
        report.add(try await run, await registers)
        history.problems += try await injector.restartExitedNodes(except: [])
        report.history = history
        await clients.queueSet.delete()
        return report
    }

    private func logProgress(_ text: String) {
        let time = (Instant.now() - start).inSeconds.fixed(1)
        progress(String(repeating: " ", count: max(0, 7 - time.count)) + time + " s  " + text)
    }
}
