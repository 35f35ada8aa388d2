package import Bench
import NIOCore

/// Measures failover as clients see it: traffic at a fixed rate, a fault on the node that leads the queue, the time
/// until new messages are confirmed and delivered again, and a reconciliation of everything confirmed with everything
/// delivered.
package struct FailoverProbe: Sendable {
    private let options: FailoverOptions
    private let progress: @Sendable (FailoverProgress) -> Void

    /// - Parameter progress: receives each step, a row for each trial, and a warning if a node is left down.
    /// - Throws: as `FailoverOptions.validate`.
    package init(
        options: FailoverOptions, progress: @escaping @Sendable (FailoverProgress) -> Void = { _ in }
    ) throws(BenchError) {
        try options.validate()
        self.options = options
        self.progress = progress
    }

    /// Runs the trials in sequence. If the task is cancelled, restarts the failed node, deletes the queues and returns
    /// the finished trials.
    ///
    /// - Throws: `BenchError` if a trial cannot run, or `CancellationError` if no trial has finished.
    package func run() async throws -> FailoverReport { try await withEventLoop { try await run(on: $0) } }

    private func run(on eventLoop: any EventLoop) async throws -> FailoverReport {
        let run = UInt32.random(in: 0...UInt32.max)
        let idleQueueSet = QueueSet(
            names: (0..<options.idleQueues).map { "failover-\(String(run, radix: 16))-idle-\($0)" },
            addresses: options.addresses)
        var report = FailoverReport(options: options)
        do {
            progress(.step("\(options.fault.rawValue): declaring queues"))
            _ = try await idleQueueSet.declare(on: eventLoop)
            report.failureTimeouts = await options.observer?.failureTimeouts() ?? []
            for number in 1...options.trials {
                let (trial, trialReport) = try await self.trial(number, run: run, on: eventLoop)
                var result = trialReport
                result.disturbances = options.disturbances()
                report.trials.append(result)
                if number == 1 { progress(.line(result.heading)) }
                progress(.line((options.isInComparison ? result.withoutTakeover : result).text(of: options.trials)))
                progress(.briefRow(result.briefRow(of: options.trials)))
                report.leftNodeDown = trial.downNode != nil
                // Stop, because another fault would cost the majority.
                if report.leftNodeDown { break }
                if number < options.trials { try await pause(seconds: FailoverOptions.settle) }
            }
        } catch {
            await Task { await idleQueueSet.delete(on: eventLoop) }.value
            guard Task.isCancelled, !report.trials.isEmpty else { throw error }
            report.isInterrupted = true
            return report
        }
        await idleQueueSet.delete(on: eventLoop)
        return report
    }

    /// The maximum number of attempts at a trial whose leader changes before the fault.
    private static let attempts = 5

    private func trial(
        _ number: Int, run: UInt32, on eventLoop: any EventLoop
    ) async throws -> (FailoverTrial, FailoverTrialReport) {
        var attempt = 1
        while true {
            _ = options.disturbances()
            let trial = FailoverTrial(
                number: number, run: run, options: options, eventLoop: eventLoop, progress: progress)
            do {
                return (trial, try await trial.run())
            } catch BenchError.leaderMoved(let why) where attempt < Self.attempts {
                progress(.line(TerminalText.wrap("Repeating trial \(number): \(why)")))
                attempt += 1
            }
        }
    }
}
