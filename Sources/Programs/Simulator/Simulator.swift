import ArgumentParser
import Gateway
import Primitives
import Simulation
import SimulatorArguments

/// The executable that `warren simulate` starts.
@main
struct Simulator: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "warren-simulator", abstract: SimulatorArguments.abstract,
        discussion: SimulatorArguments.discussion, version: Release.version)

    /// The number of seeds that a census tries from each starting point.
    private static let censusSeeds: UInt64 = 300

    @OptionGroup var arguments: SimulatorArguments

    private var plant: PlantedBug? { arguments.plant?.bug }

    func run() throws {
        checksInvariants = plant == nil
        TrapReport.install()
        if arguments.listBugs {
            for bug in PlantedBug.allCases { print(bug.name) }
        } else if arguments.listScenarios {
            for scenario in Scenario.allCases { print(scenario.rawValue) }
        } else if let plant, let starts = arguments.census {
            try census(of: plant, starts: starts)
        } else if arguments.replay, let seed = arguments.seed {
            try replay(seed)
        } else {
            try run(arguments.seed.map { $0...$0 } ?? arguments.seeds?.range ?? 1...1)
        }
    }

    private func run(_ seeds: ClosedRange<UInt64>) throws {
        var coverage = Coverage()
        var summary = SeedSummary()
        for seed in seeds {
            let result = simulate(seed)
            if let failure = result.failure {
                let reason = "\(failure.invariant): \(failure.detail)"
                guard let plant else { try fail(seed, "\(reason) (at \(seconds(failure.time)) s)") }
                if plant.isCaught(by: failure) { return print("seed \(seed) caught \(plant.name): \(reason)") }
                print("seed \(seed) violated an invariant other than '\(plant.invariant)': \(reason)")
                continue
            }
            if arguments.checkDeterminism, simulate(seed).hash != result.hash {
                try fail(seed, "determinism: two runs differ")
            }
            report(result)
            coverage.add(result.coverage)
            summary.add(result)
        }
        print(summary.text)
        report(coverage)
        if let plant {
            print("\(plant.name) was not caught")
            throw ExitCode.failure
        }
    }

    /// Counts the seeds that it takes to catch a bug, from each of several starting points.
    private func census(of plant: PlantedBug, starts: Int) throws {
        var counts: [UInt64] = []
        var invariants: [String: Int] = [:]
        for start in 0..<UInt64(starts) {
            let first = (arguments.seeds?.range.lowerBound ?? 1) &+ start * Simulator.censusSeeds
            for count in 1...Simulator.censusSeeds {
                guard let failure = simulate(first &+ count &- 1).failure else { continue }
                invariants[failure.invariant, default: 0] += 1
                guard plant.isCaught(by: failure) else { continue }
                counts.append(count)
                print("from \(first): \(count) seeds: \(failure.invariant): \(failure.detail)")
                break
            }
        }
        counts.sort()
        let names = invariants.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map { "\($0.key) \($0.value)" }
        let median = counts.isEmpty ? "-" : "\(counts[counts.count / 2])"
        print(
            "census \(plant.name): caught \(counts.count) of \(starts), median \(median) seeds, "
                + "most \(counts.last ?? 0); " + names.joined(separator: ", "))
        if counts.count < starts { throw ExitCode.failure }
    }

    /// Prints the last steps of a seed, then runs it again to check that the outcome is the same.
    private func replay(_ seed: UInt64) throws {
        let lines = LastLines(400)
        let result = simulate(seed, keeping: lines)
        lines.print()
        let again = simulate(seed)
        guard again.hash == result.hash, again.failure == result.failure else {
            print("seed \(seed) gave different results in two runs")
            throw ExitCode.failure
        }
        guard let failure = result.failure else { return print("seed \(seed) ok, identical in both runs") }
        print("seed \(seed) FAILED, identical in both runs: \(failure.invariant): \(failure.detail)")
        throw ExitCode.failure
    }

    private func simulate(_ seed: UInt64, keeping lines: LastLines? = nil) -> SimulationResult {
        let listener: @Sendable (String) -> Void = { [printsAll = arguments.trace] in
            if printsAll { print($0) } else { lines?.add($0) }
        }
        TrapReport.action = {
            lines?.print()
            reportFailure(seed, "a runtime check has trapped")
        }
        return Simulation(
            SimulationOptions(
                seed: seed, duration: arguments.time.interval, plant: plant, losesRecords: arguments.loseRecords,
                hasStreams: arguments.streams, hasShovels: arguments.shovels, hasMQTT: arguments.mqtt,
                hasAMQP10: arguments.amqp10, hasTransactions: arguments.transactions,
                hasWorkQueues: arguments.workQueues, hasSingleMessages: arguments.singleMessages,
                hasApplications: arguments.applications, hasMixedReleases: arguments.mixedReleases,
                hasOperator: arguments.hasOperator,
                leaderKills: arguments.killLeader, shards: arguments.shards,
                loops: arguments.loops, nodes: arguments.nodes?.range, zones: arguments.zones,
                scenario: arguments.scenario.flatMap { Scenario(rawValue: $0.text) }, idleQueues: arguments.idleQueues,
                workCost: arguments.workCost.map { .microseconds($0) },
                traceLine: arguments.trace || lines != nil ? listener : nil)
        ).run()
    }

    private func report(_ result: SimulationResult) {
        let hash = String(result.hash, radix: 16)
        let faults = "elections=\(result.elections) crashes=\(result.crashes)"
        let snapshots = "snapshots=\(result.snapshotsTaken)+\(result.snapshotsInstalled)"
        let storage = "\(snapshots) retired=\(result.segmentsRetired) repaired=\(result.repairs)"
        let load = "ops=\(result.operations) confirmed=\(result.confirmed) events=\(result.events)"
        let padding = String(repeating: "0", count: 16 - hash.count)
        print("seed \(result.seed) ok hash=\(padding)\(hash) \(load) \(faults) \(storage)")
    }

    private func report(_ coverage: Coverage) {
        print("reached:")
        for point in CoveragePoint.allCases {
            let count = String(coverage[point])
            print(String(repeating: " ", count: max(0, 9 - count.count)) + count + " " + point.rawValue)
        }
    }

    private func fail(_ seed: UInt64, _ reason: String) throws -> Never {
        reportFailure(seed, reason)
        throw ExitCode.failure
    }

    private func reportFailure(_ seed: UInt64, _ reason: String) {
        print("seed \(seed) FAILED: \(reason)")
        var command = "warren simulate --replay --seed \(seed) --for \(arguments.time)"
        if arguments.loseRecords { command += " --lose-records" }
        if arguments.streams { command += " --streams" }
        if arguments.shovels { command += " --shovels" }
        if arguments.mqtt { command += " --mqtt" }
        if arguments.amqp10 { command += " --amqp10" }
        if arguments.transactions { command += " --transactions" }
        if arguments.workQueues { command += " --work-queues" }
        if arguments.hasOperator { command += " --operator" }
        if arguments.singleMessages { command += " --single-messages" }
        if arguments.applications { command += " --applications" }
        if arguments.mixedReleases { command += " --mixed-releases" }
        if let shards = arguments.shards { command += " --shards \(shards)" }
        if let loops = arguments.loops { command += " --loops \(loops)" }
        if let nodes = arguments.nodes { command += " --nodes \(nodes)" }
        if let zones = arguments.zones { command += " --zones \(zones)" }
        if arguments.killLeader > 0 { command += " --kill-leader \(arguments.killLeader)" }
        if let scenario = arguments.scenario { command += " --scenario \(scenario.text)" }
        if let count = arguments.idleQueues { command += " --idle-queues \(count)" }
        if let cost = arguments.workCost { command += " --work-cost \(cost)" }
        if let plant { command += " --plant \(plant.name)" }
        print("replay: \(command)")
    }

    private func seconds(_ time: Instant) -> String { "\(Double(time.nanoseconds / 1_000_000) / 1_000)" }
}
