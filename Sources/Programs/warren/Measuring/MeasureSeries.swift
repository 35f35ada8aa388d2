import AMQPClient
import Bench
import FaultProbes
import Glibc
import LocalCluster
import Primitives
import Synchronization

/// The runs of `warren measure`, each with new queues on a healed cluster.
final class MeasureSeries: Sendable {
    private let options: MeasureOptions
    private let script: ChaosScript
    /// The longest duration of a run.
    private let limit: Interval?
    private let hasSignal = Atomic(false)

    init(_ options: MeasureOptions, script: ChaosScript, limit: Interval?) {
        (self.options, self.script, self.limit) = (options, script, limit)
    }

    var wasSignalled: Bool { hasSignal.load(ordering: .relaxed) }

    /// Returns true once for each signal.
    private func takeSignal() -> Bool {
        guard Interruption.take() != nil else { return false }
        hasSignal.store(true, ordering: .relaxed)
        return true
    }

    /// - Throws: if the first run cannot begin. A later failure ends the series, and is in the report.
    func run(times: Int) async throws -> MeasureReport {
        Interruption.trap()
        // The later runs begin on a healed cluster, and the first must be comparable with them.
        if times > 1, let problem = await heal().first { throw BenchError.setupFailed(problem) }
        let downAtStart = try await options.unreachableAddresses()
        var (runs, interruption): ([MeasuredRun], String?) = ([], nil)
        while runs.count < times, interruption == nil, runs.last?.commandStatus ?? 0 == 0 {
            do {
                if times > 1 { MeasuringOutput.print("\(runs.isEmpty ? "" : "\n")Run \(runs.count + 1) of \(times)") }
                if !runs.isEmpty { try await awaitNodes(except: downAtStart) }
                let (run, isInterrupted) = try await measure(downAtStart)
                runs.append(run)
                if isInterrupted { interruption = "a signal ended the command before it had finished" }
            } catch  where !runs.isEmpty {
                interruption = "only \(runs.count) of \(times) runs took place" + (wasSignalled ? "" : " (\(error))")
            }
        }
        var report = MeasureReport(runs: runs)
        report.interruption = interruption
        guard let cluster = options.cluster else { return report }
        report.network = ProbeNetwork(latency: RelayControl(cluster).mode.latency)
        let nodes = NodeList(argument: cluster.members.map(\.httpURL).joined(separator: ","))
        report.failureTimeout = await nodes.map { ClusterObserver($0.addresses, as: ClientSettings()) }?
            .failureTimeouts().max()
        return report
    }

    private func awaitNodes(except down: Set<String>) async throws {
        var missing: [String] = []
        try await poll(seconds: 120) {
            guard !takeSignal() && !wasSignalled else { throw CancellationError() }
            let unreachable =
                (try? await options.unreachableAddresses()) ?? Set(options.addresses.map(\.description))
            missing = unreachable.subtracting(down).sorted()
            return missing.isEmpty
        }
        guard missing.isEmpty else { throw BenchError.setupFailed("\(missing.listed()) did not come back") }
    }

    private func measure(_ unreachable: Set<String>) async throws -> (MeasuredRun, isInterrupted: Bool) {
        let queue = Load.uniqueName("warren.measure.")
        let file = try MeasurementFile(
            for: "measure", in: script.cluster, injectsFaults: false, isOfCluster: options.cluster != nil, queue: queue,
            vhost: options.addresses[0].virtualHost)
        defer { file.remove() }
        var host = Measurement.Host()
        (host.announcements, host.isInterrupted, host.print) = (file.take, takeSignal, MeasuringOutput.print)
        // The command writes to the same terminal.
        if script.command.isEmpty { host.status = MeasuringOutput.status }
        let measurement = Measurement(options, queues: [queue, queue + ".backlog", queue + ".removed"], host: host)
        try await measurement.begin(unreachable: unreachable)
        let outcome: ChaosScript.Outcome
        let deadline: Instant = limit.map { .now() + $0 } ?? .distantFuture
        if script.command.isEmpty {
            if limit == nil { MeasuringOutput.print("Ctrl-C ends the measurement and checks every message.") }
            while .now() < deadline, !takeSignal() { try await pause(seconds: 0.02) }
            outcome = .timeIsUp
        } else {
            outcome = await script.run(on: queue, until: deadline)
            if outcome == .interrupted { hasSignal.store(true, ordering: .relaxed) }
            // The load goes on, so that the last fault shows its effect.
            try await pause(seconds: 1)
        }
        let problems = await heal()
        var run = try await measurement.finish()
        run.problems += problems
        run.isCommandCutShort = outcome == .timeIsUp && !script.command.isEmpty
        if case .exited(let status) = outcome { run.commandStatus = status }
        return (run, outcome == .interrupted)
    }

    /// - Returns: the reasons why the local cluster could not be healed.
    private func heal() async -> [String] {
        // The faults may be those of another measurement, which heals when it ends.
        guard let cluster = options.cluster,
            !cluster.measurements.contains(where: { $0.isOfCluster && $0.process != "\(getpid())" })
        else {
            return []
        }
        MeasuringOutput.status("")
        do {
            try await Healing(cluster).run(restarts: true, isQuiet: true)
            return []
        } catch {
            return ["the cluster could not be healed (\(error))"]
        }
    }
}
