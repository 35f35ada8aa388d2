import ArgumentParser
import Bench
package import ChaosRun
import FaultProbes
import Foundation
import LocalCluster
import ManagementFormat
import Primitives

extension ChaosRun.Finding.Kind: ExpressibleByArgument {}

struct ChaosRunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract: "Runs your own command against a new cluster with faults, and reviews its clients.",
        discussion: """
            The cluster uses free ports and a temporary directory. When the command ends, the cluster is deleted, and \
            the command's background processes are ended. Faults come one at a time, and all nodes are ready again \
            before the next. The exit status is that of the command, unless --strict, --min-faults or --timeout fails \
            the run. A failed run keeps the nodes' logs.

            The command finds the nodes in these variables, whose lists are separated by commas:
              AMQP_URL          the first node, with the login
              AMQP_URLS         all nodes, for AMQP 0-9-1 and 1.0
              MANAGEMENT_URLS   the HTTP API
              MQTT_ADDRESSES, STOMP_ADDRESSES, STREAM_ADDRESSES   host:port
            It can also run 'warren' commands, which then address this cluster.
            """)

    /// The environment variable that marks the command's processes. It has no `WARREN_` prefix, which means a setting.
    private static let processMarkerVariable = "CHAOS_RUN_DIRECTORY"

    @Option(
        name: [.customLong("faults"), .customLong("fault")],
        help: ArgumentHelp(
            """
            Faults to inject (default: \(RunFaultKind.defaults.map(\.name).joined(separator: ", "))), or 'none'. The \
            others are latency, bandwidth, kill-all, ring and corrupt, and for root fill-disk, slow-disk, stall-disk, \
            power and power-all. 'partition' stands for the three cuts, and 'all' for the faults of nodes.
            """, valueName: "kind[,kind…]"))
    var faults: FaultList?

    @Option(
        help: ArgumentHelp(
            "Also run this shell command, kill it up to \(CrashingWorker.crashLimit) times, and start it again.",
            discussion: """
                It is killed in turn right after an acknowledgement, and just before one. Your test can then find \
                work that was acknowledged and not done, or done twice.
                """, valueName: "command"))
    var worker: String?

    @Option(help: "Seed that determines the sequence of faults. (default: random)")
    var seed: UInt64?

    @Flag(help: "Strike the nodes that have clients even with --faults and --seed, which otherwise fix the nodes.")
    var aim = false

    @Option(help: "Number of nodes, from 3 to 31.")
    var nodes = 3

    @Option(
        help: ArgumentHelp("Time without a fault before each one. (default: 2.0)", valueName: "seconds"),
        transform: DurationArgument.seconds)
    var calm: Double?

    @Option(
        help: ArgumentHelp("Delay everything between two nodes in each direction.", valueName: "milliseconds"),
        transform: DurationArgument.wholeMilliseconds)
    var latency: UInt32?

    @Option(help: ArgumentHelp("Append the lines of this file to every node's configuration.", valueName: "file"))
    var config: String?

    @Flag(help: "Connect the nodes through the relay, so that the command's own network faults restart no node.")
    var relay = false

    @Flag(help: "Keep the nodes' data and logs afterwards, and print where they are.")
    var keep = false

    @Option(help: ArgumentHelp("End the command after this time, review it, and exit with 124.", valueName: "seconds"))
    var timeout: Seconds?

    @Option(help: ArgumentHelp("Exit with 1 if fewer faults than this hit a client.", valueName: "number"))
    var minFaults: Int?

    @Flag(
        help:
            "Exit with 1 on a finding, such as a lost or stranded job, if no fault hit a client, or if a node crashed.")
    var strict = false

    @Option(help: ArgumentHelp("Leave findings of this kind out of the review. May be repeated.", valueName: "finding"))
    var ignore: [ChaosRun.Finding.Kind] = []

    @Option(help: ArgumentHelp("Write the faults and the review to this file as JSON.", valueName: "file"))
    var json: String?

    @OptionGroup var output: ReportOptions

    @Argument(parsing: .postTerminator, help: "The command and its arguments, after --.")
    var command: [String] = []

    private func selectedFaultKinds() throws -> [RunFaultKind] {
        guard let faults else { return RunFaultKind.defaults }
        let availableKinds = FaultKind.ofStorms.filter { $0 != .disconnect }
        guard !faults.isAll else {
            let hasRoot = Privileges.hasRoot
            return availableKinds.filter {
                (hasRoot || !$0.needsDedicatedDisk) && ($0 != .ring || (4...5).contains(nodes))
            }
            .map(
                RunFaultKind.node)
        }
        return faults.isNone ? [] : try validating { try RunFaultKind.named(in: faults, among: availableKinds) }
    }

    func validate() throws {
        guard !command.isEmpty else { throw ValidationError("Give the command to run after --.") }
        guard worker?.allSatisfy(\.isWhitespace) != true else { throw ValidationError("--worker needs a command.") }
        guard (3...Cluster.sizes.upperBound).contains(nodes) else {
            throw ValidationError("--nodes must be from 3 to 31.")
        }
        guard (0...86_400).contains(calm ?? 0) else { throw ValidationError("--calm must be from 0 to 86400 seconds.") }
        guard latency ?? 0 <= 400 else { throw ValidationError("--latency must be from 0 to 400 milliseconds.") }
        guard minFaults ?? 0 >= 0 else { throw ValidationError("--min-faults must not be negative.") }
        guard try !selectedFaultKinds().contains(.node(.ring)) || (4...5).contains(nodes) else {
            throw ValidationError("The fault 'ring' needs --nodes 4 or 5.")
        }
    }

    func run() async throws {
        let environment = try output.begin(alsoWriting: [json])
        let status = try await reportingLocalFailures {
            let nodeFaults = try selectedFaultKinds().compactMap(\.stormKind)
            if nodeFaults.contains(where: \.needsDedicatedDisk) {
                try Privileges.requireRoot("disks can be filled, frozen or cut off")
            }
            Interruption.trap()
            let cluster = try Cluster.temporary(nodes: nodes)
            cluster.exportForProbe()
            let reaper = try Reaper(of: cluster, keepsData: keep)
            let seed = seed ?? .random(in: 1..<1 << 32)
            var result = Result<Int32, any Error>.success(127)
            var hasFailed = false
            do {
                try await start(cluster, for: nodeFaults)
                if let review = try await runCommand(on: cluster, seed: seed) {
                    let status = try reportReview(review, seed: seed, environment)
                    hasFailed = status != 0 && review.outcome != .interrupted(status)
                    result = .success(status)
                }
            } catch {
                if case LocalFailure.notReady = error { hasFailed = true }
                result = .failure(error)
            }
            _ = Interruption.take()
            try await Reaper.end(cluster, keepsData: keep, keepsLogs: hasFailed)
            reaper.dismiss()
            // A worker in the background would otherwise try to reach the deleted cluster for ever.
            Subprocess.terminate(.max, markedBy: processMarker(cluster))
            if keep || hasFailed {
                Output.warn("the nodes' \(keep ? "data and " : "")logs are in \(cluster.directory)")
            }
            if hasFailed { Output.warn("to repeat this run: \(repeatCommandLine(seed: seed))") }
            return try result.get()
        }
        guard status == 0 else { throw ExitCode(status) }
    }

    private func start(_ cluster: Cluster, for kinds: [FaultKind]) async throws {
        var startup = Startup()
        startup.size = nodes
        startup.extraFile = config
        startup.relaysClients = true
        if relay || latency != nil || kinds.contains(where: \.isCut) && Partitioner(cluster).usesRelay {
            startup.relay = .on(latency: latency ?? 0)
        }
        _ = try await startup.run(on: cluster)
        for node in cluster.members where kinds.contains(where: \.needsDedicatedDisk) { try await node.disk.create() }
    }

    /// Whether the seed also determines the target nodes. Scripts that list only node faults rely on that.
    private var seedFixesNodes: Bool {
        !aim && faults?.isNone == false && (try? selectedFaultKinds())?.allSatisfy { $0.stormKind != nil } == true
    }

    /// The options that repeat this run's faults.
    private func options(seed: UInt64) -> [String] {
        ["--seed", "\(seed)"] + (self.seed == nil && seedFixesNodes ? ["--aim"] : [])
    }

    private func repeatCommandLine(seed: UInt64) -> String {
        var words = ["warren"] + CommandLine.arguments.dropFirst()
        if self.seed == nil, faults?.isNone != true, let end = words.firstIndex(of: "--") {
            words.insert(contentsOf: options(seed: seed), at: end)
        }
        return RunEnvironment.commandLine(words)
    }

    /// - Returns: nil if the command cannot be started.
    private func runCommand(on cluster: Cluster, seed: UInt64) async throws -> RunReview? {
        let kinds = try selectedFaultKinds()
        let watch = RunWatch(cluster)
        let child: pid_t
        do {
            child = try process(command, for: cluster).start(.foreground)
        } catch {
            Output.report(error)
            return nil
        }
        var tasks = [Task { await watch.run() }]
        if !kinds.isEmpty {
            let options = options(seed: seed).joined(separator: " ")
            Output.warn("\(nodes) nodes are ready at \(cluster.members[0].amqpURL); injecting faults with \(options)")
            let sequence = FaultSequence(
                FaultPlan(seed: seed, kinds: faults == nil ? nil : kinds, nodes: nodes), on: cluster, watch: watch,
                calm: calm, aims: self.seed == nil || !seedFixesNodes)
            tasks.append(Task { await sequence.run() })
        }
        let workerTask = worker.map { command in
            let worker = CrashingWorker(process(["/bin/sh", "-c", command], for: cluster), on: cluster, watch: watch)
            return Task { await worker.run() }
        }
        let outcome = try await wait(for: child)
        for task in tasks { task.cancel() }
        let evidence = await watch.finish()
        workerTask?.cancel()
        await workerTask?.value
        if outcome == .timedOut { Subprocess.terminate(child, markedBy: processMarker(cluster)) }
        for task in tasks { await task.value }
        return RunReview(evidence, outcome: outcome, ignoring: ignore)
    }

    private func processMarker(_ cluster: Cluster) -> String { "\(Self.processMarkerVariable)=\(cluster.directory)" }

    private var asksForReview: Bool {
        strict || worker != nil || minFaults != nil || timeout != nil || json != nil || output.report != nil
    }

    private func reportReview(_ review: RunReview, seed: UInt64, _ environment: RunEnvironment) throws -> Int32 {
        let failureReasons = review.failureReasons(isStrict: strict, minimumFaults: minFaults)
        let status = review.outcome.status == 0 && !failureReasons.isEmpty ? 1 : review.outcome.status
        // Scripts use a run without faults as a plain cluster, and read their command's output.
        let isPlainRun = faults?.isNone == true && review.faultCount == 0 && !asksForReview
        if !isPlainRun {
            try? FileHandle.standardError.write(contentsOf: Data(review.text.utf8))
            let end = review.outcome == .timedOut ? "was ended by --timeout" : "exited with \(review.outcome.status)"
            let options = faults?.isNone == true ? "" : " (\(options(seed: seed).joined(separator: " ")))"
            Output.warn("the command \(end) after \(review.faultCount.counted("fault"))\(options)")
        }
        if !failureReasons.isEmpty { Output.warn("the run has failed: \(failureReasons.joined(separator: "; "))") }
        let repeatCommand = repeatCommandLine(seed: seed)
        guard json != nil || output.report != nil else { return status }
        let record = review.json(seed: seed, exitCode: status, repetition: repeatCommand)
        if let json { try ReportFile.write("\(record)\n", to: json) }
        if let path = output.report {
            try ReportFile.write(review.html(record: record, environment: environment), to: path)
            Output.warn("the report is in \(path)")
        }
        return status
    }

    private func process(_ command: [String], for cluster: Cluster) -> Subprocess {
        func list(_ address: (ClusterNode) -> String) -> String { cluster.members.map(address).joined(separator: ",") }
        var process = Subprocess(command)
        let addresses = [
            "AMQP_URL": cluster.members[0].amqpURL, "AMQP_URLS": list(\.amqpURL), "MANAGEMENT_URLS": list(\.httpURL),
            "MQTT_ADDRESSES": list { $0.address(.mqtt) }, "STOMP_ADDRESSES": list { $0.address(.stomp) },
            "STREAM_ADDRESSES": list { $0.address(.stream) }, Self.processMarkerVariable: cluster.directory,
        ]
        process.environment.merge(addresses.merging(cluster.variables) { $1 }) { $1 }
        return process
    }

    /// Passes signals on to the command, which decides whether to end.
    private func wait(for child: pid_t) async throws -> RunReview.Outcome {
        let deadline = timeout.map { Instant.now() + $0.interval } ?? .distantFuture
        var isInterrupted = false
        while true {
            let status = Subprocess.status(of: child, waits: false)
            let signal = Interruption.take()
            isInterrupted = isInterrupted || signal != nil
            if let status { return isInterrupted ? .interrupted(status) : .exited(status) }
            guard Instant.now() < deadline else { return .timedOut }
            // A terminal sends Ctrl-C to the command itself, and a second one could abort the command's own clean-up.
            let isAtTerminal = [STDIN_FILENO, STDERR_FILENO].contains { tcgetpgrp($0) == getpgrp() }
            if let signal, signal != SIGINT || !isAtTerminal { kill(child, signal) }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}

struct ReapCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "reap", abstract: "Ends a temporary cluster when its input ends.", shouldDisplay: false)

    @Flag var keep = false

    func run(on cluster: Cluster) async throws { try await Reaper.serve(cluster, keepsData: keep) }
}
