import ArgumentParser
import Bench
package import FaultProbes
import LocalCluster
import ManagementClient
import Primitives

extension ClientPlacement: ExpressibleByArgument {}

/// The faults of a trial. The help and shell completion list their canonical names.
struct FailoverFaults: ExpressibleByArgument {
    var list = FaultList("kill")
    var defaultValueDescription: String { list.names.joined(separator: ",") }

    static let allValueStrings = FaultKind.ofTrials.map(\.trialName) + ["all"]

    init() {}

    init?(argument: String) { list = FaultList(argument) }
}

struct FailoverTargets: ExpressibleByArgument {
    var targets = [FailoverTarget.queue]
    var defaultValueDescription: String { targets.map(\.rawValue).joined(separator: ",") }

    static let allValueStrings = FailoverTarget.allCases.map(\.rawValue)

    init() {}

    init?(argument: String) {
        targets = []
        for name in argument.split(separator: ",", omittingEmptySubsequences: false) {
            guard let target = FailoverTarget(rawValue: String(name)), !targets.contains(target) else { return nil }
            targets.append(target)
        }
    }
}

struct FailoverCommand: MeasuringCommand {
    static let configuration = CommandConfiguration(
        commandName: "failover",
        abstract: "Measures failover as clients see it, and checks that no message is lost, duplicated or reordered.",
        discussion: """
            Each trial publishes one message per millisecond, injects a fault into the node that leads the queue, and \
            measures how long clients receive no confirms or deliveries. It then ends the fault and compares the \
            confirmed messages with the delivered ones. With --node, the outage is divided into detection, election \
            and recovery, and a timeline shows what each node did.

            A backlog of confirmed messages, some of them unacknowledged, is at risk in every fault. The report also \
            gives the longest waits of clients until the node has returned and caught up. A duration may have a unit, \
            as in 500ms.

            Without --amqp, it measures the local cluster, and needs none of the options for addresses and commands. \
            Only the faults stall and power need root then. The fault zone kills all nodes in the leader's zone, and \
            needs a local cluster with at least three zones.

            With a stream as the target, the consumer resumes at its next offset after a lost connection, and a \
            second reader replays the stream from the node that had the fault. Both must receive consecutive offsets \
            and the same messages.

            The exit status is 1 if a message is lost, duplicated or reordered, if an offset check fails, if an \
            outage exceeds --max-outage, or if the run is slower than --baseline or --max-ratio allows. After \
            Ctrl-C it is 130, and the finished trials are reported.
            """)

    @Option(
        help: ArgumentHelp("AMQP addresses of the nodes, in the order of their numbers.", valueName: "url[,url…]"),
        transform: AMQPAddresses.parse)
    var amqp: AMQPAddresses?

    @Option(
        name: .customLong("node"),
        help: ArgumentHelp(
            "HTTP addresses of the nodes, in the same order. All nodes must be ready before the first trial.",
            valueName: "url[,url…]"))
    var nodes: NodeList?

    @Option(
        help: ArgumentHelp(
            "Stream protocol addresses of the nodes, in the same order, for the target stream-protocol.",
            valueName: "host:port[,host:port…]"))
    var streamProtocol: HostPortAddresses?

    @Option(
        help: ArgumentHelp(
            "MQTT addresses of the nodes, in the same order, for the target mqtt.",
            valueName: "host:port[,host:port…]")
    )
    var mqtt: HostPortAddresses?

    @OptionGroup var login: ObserverLogin

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "Command that prints the node number and process ID of a queue's leader. The queue's name is appended.",
            valueName: "word"))
    var leaderCommand: [String] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "Command that starts a node unless it is running. The node's number and 'start' are appended.",
            valueName: "word"))
    var restartCommand: [String] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "Command that injects partition, stall, power and zone. The fault and the node's number are appended.",
            discussion: """
                It must prepare the fault and print 'armed', inject the fault when it reads a line and print \
                'struck', and undo the fault when its input ends.
                """, valueName: "word"))
    var faultCommand: [String] = []

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "Command that prepares the cluster before the trials of each fault. The fault is appended.",
            discussion: "If it fails, --fault all skips the fault and reports the command's last line as the reason.",
            valueName: "word"))
    var prepareCommand: [String] = []

    @Option(
        name: [.customLong("fault"), .customLong("faults")], help: "Fault to inject, or several separated by commas.")
    var fault = FailoverFaults()

    @Option(
        help: """
            What to measure, or several separated by commas: a quorum queue, a stream over AMQP 0-9-1, a stream \
            over the stream protocol, or MQTT sessions with QoS 2.
            """)
    var target = FailoverTargets()

    @Option(help: "Fail if a stream's median outage is more than this many times that of the target queue.")
    var maxRatio: Double?

    @Option(help: "Connect the clients to surviving nodes, or to the leader to measure their own wait.")
    var clients = ClientPlacement.survivor

    @Option(help: "Number of trials for each fault and target.")
    var trials = 1

    @Option(help: "Number of queues in the cluster during a trial. One is measured and the others are idle.")
    var queues = 1

    @Option(
        help: "Minimum duration of a fault in seconds. (default: 3 for stall, otherwise 0)",
        transform: DurationArgument.seconds)
    var hold: Double?

    @Option(
        help: "Seconds of traffic before the fault, and again after the node's return. (default: 2.0)",
        transform: DurationArgument.seconds)
    var warmup = 2.0

    @Option(
        help: "Fail a trial with a longer outage, in seconds. (default: 60.0)", transform: DurationArgument.seconds
    )
    var maxOutage = 60.0

    @Option(
        help: "Seconds without a response after which clients on the leader connect to the next node. (default: 1.0)",
        transform: DurationArgument.seconds)
    var patience = 1.0

    @OptionGroup(title: "Conditions") var conditions: TrialConditions

    @OptionGroup var output: ReportOptions

    @Flag(help: "Also print each kind of wait, every timeline, and the account of the messages.")
    var details = false

    @Option(help: ArgumentHelp("Write all measurements to this file as JSON.", valueName: "file"))
    var json: String?

    @Option(help: ArgumentHelp("Write charts of the distribution and the stages to this file.", valueName: "file"))
    var svg: String?

    @Option(help: ArgumentHelp("Check for a regression against this earlier --json file.", valueName: "file"))
    var baseline: String?

    @Option(
        help: """
            Percentage by which the median may exceed the baseline's, plus 5 ms. The worst trial (the 99th \
            percentile from 100 trials) may exceed it by twice the percentage, plus 20 ms.
            """)
    var tolerance = 25.0

    @OptionGroup(title: "Comparing with another cluster") var other: ComparedClusterOptions

    private var network = Unparsed<ProbeNetwork>()
    private var disturbances = Unparsed<@Sendable () -> [String]>()
    private var zones = Unparsed<[String?]>()
    /// Set by the demo, which also gets only a brief result unless a trial fails.
    var demoTrials = Unparsed<[FaultKind: Int]>()

    private var faults: FaultList { fault.list }
    private var isLocal: Bool { amqp == nil || Invocation.script != nil }

    func validate() throws {
        // `FailoverSuite.validate` checks the other options.
        _ = try validating { try faults.trialFaults() }
        guard !conditions.needsLocalCluster || isLocal && other.compare == nil else {
            throw ValidationError(
                "--latency and --sync-time act only on the local cluster, so not with --amqp or --compare.")
        }
        guard (1...100_000).contains(queues) else { throw ValidationError("--queues must be between 1 and 100000.") }
        guard [warmup, maxOutage].allSatisfy({ $0 >= 0.1 && $0 <= 3_600 }) else {
            throw ValidationError("--warmup and --max-outage must be between 0.1 and 3600 seconds.")
        }
        guard tolerance >= 0 && tolerance <= 1_000 else {
            throw ValidationError("--tolerance must be between 0 and 1000.")
        }
    }

    func run() async throws {
        guard isLocal else { return try await runMeasurement() }
        try await reportingLocalFailures {
            let faults = try faults.trialFaults()
            if faults.contains(.stallDisk) || faults.contains(.power) {
                _ = Privileges.askForRoot("a disk can be frozen or cut off")
            }
            let cluster = try await ProbedCluster(
                for: "failover", hasPartitions: faults.contains(.cutNode) && faultCommand.isEmpty,
                conditions: conditions.clusterConditions)
            try await cluster.measuring(withDefaults(from: cluster).runMeasurement)
        }
    }

    private func withDefaults(from cluster: ProbedCluster) -> FailoverCommand {
        var command = self
        command.disturbances.value = cluster.disturbances
        command.amqp = amqp ?? cluster.amqp
        command.nodes = nodes ?? cluster.http
        command.streamProtocol = streamProtocol ?? cluster.streamProtocol
        command.mqtt = mqtt ?? cluster.mqtt
        if leaderCommand.isEmpty { command.leaderCommand = [Invocation.executable, "local", "leader"] }
        if restartCommand.isEmpty { command.restartCommand = [Invocation.executable, "local", "node"] }
        if prepareCommand.isEmpty { command.prepareCommand = [Invocation.executable, "chaos", "prepare"] }
        if faultCommand.isEmpty {
            command.faultCommand = [Invocation.executable, "chaos", "hold"]
            command.network.value = cluster.network
            if amqp == nil { command.zones.value = cluster.zones }
        }
        return command
    }

    func measure() async throws -> Bool {
        let suite = try suite()
        let isBrief = demoTrials.value != nil
        try suite.validate()
        let environment = try output.begin(alsoWriting: [json, svg])
        try await requireNodesReady()
        if isBrief { MeasuringOutput.print(FailoverTrialReport.briefHeading) }
        let report = try await suite.run { progress in
            switch progress {
            case .step(let text): MeasuringOutput.status(text)
            case .line(let text): if !isBrief { MeasuringOutput.print(text) }
            case .briefRow(let text): if isBrief { MeasuringOutput.print(text) }
            }
        }
        let presentedReport = report.forPresentation
        if isBrief && report.isOk {
            MeasuringOutput.print(presentedReport.brief)
            try output.write(presentedReport.html(environment))
            return true
        }
        MeasuringOutput.print(presentedReport.text(hasDetails: details))
        try output.conclude(with: presentedReport.verdictText) {
            try output.write(json: report.json, to: json, isInterrupted: report.isInterrupted)
            if let svg { try ReportFile.write(presentedReport.svg, to: svg) }
            try output.write(presentedReport.html(environment))
        }
        if report.isInterrupted { throw CancellationError() }
        if let failure = report.failure { throw failure }
        return report.isOk
    }

    private func suite() throws -> FailoverSuite {
        let amqp = amqp ?? AMQPAddresses(addresses: [])
        var options = FailoverOptions(
            addresses: amqp.addresses, leaderCommand: leaderCommand, restartCommand: restartCommand)
        options.streamAddresses = streamProtocol?.settings(like: amqp) ?? []
        options.mqttAddresses = mqtt?.settings(like: amqp) ?? []
        options.clients = clients
        options.network = network.value
        options.zones = zones.value ?? []
        if let disturbances = disturbances.value { options.disturbances = disturbances }
        options.trials = trials
        options.idleQueues = queues - 1
        options.faultCommand = faultCommand
        options.silenceTimeout = patience
        options.warmup = warmup
        options.maximumOutage = maxOutage
        options.observer = nodes.map { login.observer(of: $0) }
        options.bodySize = conditions.size
        options.interval = conditions.messageInterval
        options.backlog = conditions.backlog
        options.syncTime = conditions.clusterConditions.syncTime
        var suite = FailoverSuite(faults: try faults.trialFaults(), cluster: options)
        suite.trials = demoTrials.value ?? [:]
        suite.targets = target.targets
        suite.maximumRatio = maxRatio
        suite.compared = other.options(like: options)
        suite.prepareCommand = prepareCommand
        suite.hold = hold
        do { suite.baselines = try baseline.map { try SavedValue.read($0, FailoverBaseline.all) } } catch {
            throw BenchError.invalidOption("--baseline: \(error)")
        }
        suite.tolerance = tolerance
        suite.skipsUnavailable = faults.isAll
        return suite
    }

    private func requireNodesReady() async throws {
        for node in nodes?.addresses ?? [] {
            let client = ManagementClient(nodes: [node], user: "", password: "", silenceLimit: .seconds(10))
            do {
                let readiness = try await client.check(["ready-to-serve-clients"])
                guard readiness.isOk else { throw BenchError.setupFailed("\(node): \(readiness.reason)") }
            } catch let error as ManagementFailure {
                throw BenchError.setupFailed("\(error)")
            }
        }
    }
}
