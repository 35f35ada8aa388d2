import ArgumentParser
import Bench
import FaultProbes
import Foundation
import LocalCluster

struct ChaosRunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Runs your own command against a new cluster, and injects faults meanwhile.",
        discussion: """
            The cluster uses free ports and a temporary directory, and is deleted when the command ends. Faults come \
            one at a time, and all nodes are ready again before the next. The exit status is that of the command.

            The command finds the nodes in these variables, whose lists are separated by commas:
              AMQP_URL          the first node, with the login
              AMQP_URLS         all nodes, for AMQP 0-9-1 and 1.0
              MANAGEMENT_URLS   the HTTP API
              MQTT_ADDRESSES, STOMP_ADDRESSES, STREAM_ADDRESSES   host:port
            It can also run 'warren' commands, which then address this cluster.
            """)

    private static let defaultFaults: [StormFaultKind] = [.kill, .stop, .pause, .cutNode, .cutPair, .cutOneWay]

    @Option(
        name: [.customLong("faults"), .customLong("fault")],
        help: ArgumentHelp(
            """
            Faults to inject (default: \(defaultFaults.map(\.rawValue).joined(separator: ", "))), or 'none'. The \
            others are kill-all, ring and corrupt, and for root fill-disk, slow-disk, stall-disk, power and power-all. \
            'partition' stands for the three cuts.
            """, valueName: "kind[,kind…]"))
    var faults: FaultList?

    @Option(help: "Seed that determines the sequence of faults. (default: random)")
    var seed: UInt64?

    @Option(help: "Number of nodes, from 3 to 31.")
    var nodes = 3

    @Option(
        help: ArgumentHelp("Time without a fault before each one. (default: 2.0)", valueName: "seconds"),
        transform: DurationArgument.seconds)
    var calm = 2.0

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

    @Argument(parsing: .postTerminator, help: "The command and its arguments, after --.")
    var command: [String] = []

    private func kinds() throws -> [StormFaultKind] {
        guard let faults else { return ChaosRunCommand.defaultFaults }
        let offered = StormFaultKind.allCases.filter { $0 != .disconnect }
        guard !faults.isAll else {
            let hasRoot = Privileges.hasRoot
            return offered.filter { (hasRoot || !$0.needsOwnDisk) && ($0 != .ring || (4...5).contains(nodes)) }
        }
        return faults.isNone ? [] : try validating { try faults.stormKinds(among: offered) }
    }

    func validate() throws {
        guard !command.isEmpty else { throw ValidationError("Give the command to run after --.") }
        guard (3...Cluster.sizes.upperBound).contains(nodes) else {
            throw ValidationError("--nodes must be from 3 to 31.")
        }
        guard (0...86_400).contains(calm) else { throw ValidationError("--calm must be from 0 to 86400 seconds.") }
        guard latency ?? 0 <= 400 else { throw ValidationError("--latency must be from 0 to 400 milliseconds.") }
        guard try !kinds().contains(.ring) || (4...5).contains(nodes) else {
            throw ValidationError("The fault 'ring' needs --nodes 4 or 5.")
        }
    }

    func run() async throws {
        let status = try await reportingLocalFailures {
            let kinds = try kinds()
            if kinds.contains(where: \.needsOwnDisk) {
                try Privileges.requireRoot("disks can be filled, frozen or cut off")
            }
            Interruption.trap()
            let cluster = try Cluster.temporary(nodes: nodes)
            cluster.exportForProbe()
            let reaper = try Reaper(of: cluster, keepsData: keep)
            var result: Result<Int32, any Error>
            do { result = .success(try await run(on: cluster, kinds)) } catch { result = .failure(error) }
            _ = Interruption.take()
            try await Reaper.end(cluster, keepsData: keep)
            reaper.dismiss()
            if keep { Output.warn("the nodes' data and logs are in \(cluster.directory)") }
            if !keep, case .failure(LocalFailure.notReady) = result { Output.warn("--keep would keep the nodes' logs") }
            return try result.get()
        }
        guard status == 0 else { throw ExitCode(status) }
    }

    private func run(on cluster: Cluster, _ kinds: [StormFaultKind]) async throws -> Int32 {
        var startup = Startup()
        startup.size = nodes
        startup.extraFile = config
        if relay || latency != nil || kinds.contains(where: \.isCut) && Partitioner(cluster).usesRelay {
            startup.relay = .on(latency: latency ?? 0)
        }
        _ = try await startup.run(on: cluster)
        for node in cluster.members where kinds.contains(where: \.needsOwnDisk) { try await node.disk.create() }
        let child: pid_t
        do {
            child = try process(for: cluster).start(.foreground)
        } catch {
            Output.report(error)
            return 127
        }
        guard !kinds.isEmpty else { return try await wait(for: child) }
        let seed = seed ?? .random(in: 1..<1 << 32)
        Output.warn("\(nodes) nodes are ready at \(cluster.members[0].amqpURL); injecting faults with --seed \(seed)")
        let sequence = FaultSequence(
            commands: .executable(Invocation.executable), nodes: nodes, kinds: kinds, seed: seed, calmSeconds: calm)
        let injection = Task { await sequence.run(report: Output.warn) }
        let status = try await wait(for: child)
        injection.cancel()
        try HeldFault.endAll(in: cluster)
        let count = await injection.value
        Output.warn("the command exited with \(status) after \(count) fault\(count == 1 ? "" : "s") (--seed \(seed))")
        return status
    }

    private func process(for cluster: Cluster) -> Subprocess {
        func list(_ address: (ClusterNode) -> String) -> String { cluster.members.map(address).joined(separator: ",") }
        var process = Subprocess(command)
        let addresses = [
            "AMQP_URL": cluster.members[0].amqpURL, "AMQP_URLS": list(\.amqpURL), "MANAGEMENT_URLS": list(\.httpURL),
            "MQTT_ADDRESSES": list { $0.address(.mqtt) }, "STOMP_ADDRESSES": list { $0.address(.stomp) },
            "STREAM_ADDRESSES": list { $0.address(.stream) },
        ]
        process.environment.merge(addresses.merging(cluster.variables) { $1 }) { $1 }
        return process
    }

    /// Passes signals on to the command, which decides whether to end.
    private func wait(for child: pid_t) async throws -> Int32 {
        while true {
            if let status = Subprocess.status(of: child, waits: false) { return status }
            // A terminal sends Ctrl-C to the command itself, and a second one could abort the command's own clean-up.
            let isAtTerminal = [STDIN_FILENO, STDERR_FILENO].contains { tcgetpgrp($0) == getpgrp() }
            if let signal = Interruption.take(), signal != SIGINT || !isAtTerminal { kill(child, signal) }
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
