import AMQPClient
import ArgumentParser
import Bench
import FaultProbes
import Foundation
import LocalCluster

struct StormFeatures: ExpressibleByArgument {
    var features: [StormFeature]

    init?(argument: String) {
        features = argument == "all" ? StormFeature.allCases : []
        for name in argument.split(separator: ",") where argument != "all" {
            guard let feature = StormFeature(rawValue: String(name)) else { return nil }
            features.append(feature)
        }
    }
}

struct StormCommand: MeasuringCommand {
    static let configuration = CommandConfiguration(
        commandName: "storm",
        abstract: "Injects random faults into a cluster under load, and checks every message.",
        discussion: """
            Publishers with confirms and consumers with manual acknowledgements connect to all nodes. They reconnect \
            after a failure, and publishers resend unconfirmed messages. Other clients create and delete virtual \
            hosts, policies and bindings, each time through a different node. At the end, all faults are healed, all \
            nodes are restarted and the queues are drained.

            Without --amqp, it uses the local cluster. The faults of disks and power need root, and are otherwise \
            left out unless --faults names them. The failover times are those of 'warren measure', whose load runs \
            too, and keeps confirmed messages at risk in every fault.

            The exit status is 1 if a confirmed message is lost, a duplicate lacks the redelivered flag, the messages \
            of one connection are reordered, an acknowledged message is delivered again, metadata differs from its \
            last confirmed state or loses its messages, or a node exits unexpectedly. It is also 1 if a reader of \
            a stream skips or repeats an offset, or receives a different message there than another reader. After \
            Ctrl-C it is 130, and the messages so far are checked and reported.
            """)

    @Option(
        help: ArgumentHelp("AMQP addresses of the nodes, in the order of their numbers.", valueName: "url[,url…]"),
        transform: AMQPAddresses.parse)
    var amqp: AMQPAddresses?

    @Option(
        name: .customLong("node"),
        help: ArgumentHelp(
            """
            HTTP addresses of the nodes, in the same order, for changing virtual hosts and policies. The user of the \
            first AMQP address must be an administrator.
            """, valueName: "url[,url…]"))
    var nodes: NodeList?

    @Option(
        help: ArgumentHelp("Directory that contains Cluster/ and Chaos/. Required with --amqp.", valueName: "directory")
    )
    var scripts: String?

    @Option(
        name: .customLong("for"), help: "Number of seconds for which faults are injected. (default: 60.0)",
        transform: DurationArgument.seconds)
    var seconds = 60.0

    @Option(help: "Seed that determines the sequence of faults. (default: random)")
    var seed: UInt64?

    @Option(
        name: [.customLong("faults"), .customLong("fault")],
        help: ArgumentHelp(
            "Faults to inject (default: all): \(FaultKind.ofStorms.map(\.rawValue).joined(separator: ", ")).",
            valueName: "kind[,kind…]"))
    var faults: FaultList?

    @Option(
        help: ArgumentHelp(
            """
            Add a queue with each of these features and check its behaviour: all, or any of \
            \(StormFeature.allCases.map(\.rawValue).joined(separator: ", ")).
            """, valueName: "feature[,feature…]"))
    var features: StormFeatures?

    @Option(help: "Number of queues. They are declared for the run and deleted afterwards.")
    var queues = 4

    @Option(help: "Number of streams, each with one publisher and three readers. Every second one has retention.")
    var streams = 0

    @Option(
        help: ArgumentHelp(
            "Stream protocol addresses of the nodes. One reader of each stream uses them instead of AMQP 0-9-1.",
            valueName: "host:port[,host:port…]"))
    var streamProtocol: HostPortAddresses?

    @Option(help: "Number of publishers, each with its own connection.")
    var publishers = 6

    @Option(help: "Number of consumers, each with its own connection.")
    var consumers = 6

    @Option(help: "Total messages per second of all publishers.")
    var rate = 2_000.0

    @Option(
        help: """
            Number of virtual hosts, policies and bindings to create and delete repeatedly; 0 for none. Without \
            --node, all are bindings.
            """)
    var metadata = 6

    @OptionGroup var output: ReportOptions

    @Flag(help: "Also print the account of the messages.")
    var details = false

    @Option(help: ArgumentHelp("Write all counts to this file as JSON.", valueName: "file"))
    var json: String?

    private var network = Unparsed<ProbeNetwork>()
    private var disturbances = Unparsed<@Sendable () -> [String]>()
    private var localCluster = Unparsed<Cluster>()
    private var localKinds = Unparsed<[FaultKind]>()

    private var isLocal: Bool { amqp == nil || Invocation.script != nil }

    func validate() throws {
        guard isLocal || scripts != nil else { throw ValidationError("--amqp requires --scripts.") }
        _ = try namedKinds()
    }

    /// Returns nil if every available fault is selected.
    private func namedKinds() throws -> [FaultKind]? {
        guard let faults, !faults.isAll else { return nil }
        return try validating { try faults.stormKinds(among: FaultKind.ofStorms) }
    }

    func run() async throws {
        guard isLocal else { return try await runMeasurement() }
        try await reportingLocalFailures {
            let cluster = try await ProbedCluster(
                for: "storm", hasPartitions: try namedKinds()?.contains(where: \.isCut) ?? true)
            var command = self
            command.amqp = amqp ?? cluster.amqp
            command.nodes = nodes ?? cluster.http
            command.streamProtocol = streamProtocol ?? cluster.streamProtocol
            command.localKinds.value = try availableFaults(on: cluster)
            command.disturbances.value = cluster.disturbances
            (command.network.value, command.localCluster.value) = (cluster.network, cluster.local)
            try await cluster.measuring(command.runMeasurement)
        }
    }

    private func availableFaults(on cluster: ProbedCluster) throws -> [FaultKind] {
        if let kinds = try namedKinds() {
            if kinds.contains(where: \.needsDedicatedDisk) {
                try Privileges.requireRoot("disks can be filled, frozen or cut off")
            }
            return kinds
        }
        guard !Privileges.hasRoot else {
            return FaultKind.ofStorms.filter { !$0.isPowerCut || cluster.canCutPower }
        }
        Output.say("Leaving out the faults fill-disk, slow-disk, stall-disk, power and power-all, which need root.")
        return FaultKind.ofStorms.filter { !$0.needsDedicatedDisk }
    }

    func measure() async throws -> Bool {
        let amqp = amqp ?? AMQPAddresses(addresses: [])
        let commands = scripts.map(FaultCommands.scripts) ?? .executable(Invocation.executable)
        var options = StormOptions(addresses: amqp.addresses, commands: commands)
        (options.network, options.cluster) = (network.value, localCluster.value)
        options.seconds = seconds
        options.seed = seed ?? UInt64.random(in: 1..<1 << 32)
        // Power cuts are not a default, because another cluster may have no script for them.
        options.faults = try localKinds.value ?? namedKinds() ?? FaultKind.ofStorms.filter { !$0.isPowerCut }
        if let features { options.features = features.features }
        options.queues = queues
        options.streams = streams
        options.streamAddresses = streamProtocol?.settings(like: amqp) ?? []
        options.publishers = publishers
        options.consumers = consumers
        options.rate = rate
        options.metadata = metadata
        if let nodes {
            guard nodes.addresses.count == amqp.addresses.count else {
                throw BenchError.invalidOption("--node and --amqp must each list every node")
            }
            options.management = ClusterObserver(nodes.addresses, as: amqp.addresses[0])
        }
        let storm = try Storm(options: options) { MeasuringOutput.print($0) }
        let environment = try output.begin(alsoWriting: [json])
        var report = try await MeasuringOutput.showingElapsedTime("storm running") { try await storm.run() }
        report.disturbances = disturbances.value?() ?? []
        MeasuringOutput.print("\n" + report.text(hasDetails: details))
        try output.conclude(with: report.verdictText) {
            try output.write(json: report.json, to: json, isInterrupted: report.history.isInterrupted)
            try output.write(report.html(environment))
        }
        if Task.isCancelled { throw CancellationError() }
        return report.isOk
    }
}
