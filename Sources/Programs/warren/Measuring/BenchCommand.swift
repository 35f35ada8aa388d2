import AMQPClient
import ArgumentParser
import Bench
import Foundation
import LocalCluster
import ManagementFormat

struct BenchCommand: MeasuringCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench",
        abstract: "Measures the throughput, latency and CPU use of a broker under load.",
        discussion: """
            With --compare, the same load runs alternately on this broker and another one, --runs times, and the \
            report gives medians and ratios. --suite runs a set of loads: one queue and ten, several confirm windows \
            and message sizes, clients on followers, a fixed rate, a backlog, and queue declarations.

            With --queue-type stream or --stream-protocol, every consumer reads every stream from its first offset, \
            and --backlog measures a replay.

            With --keys, a single queue groups its messages by routing key. Several queues share the keys through a \
            consistent hash exchange, and each has a single active consumer.

            The exit status is 1 if a message is lost, duplicated or reordered, if a stream's offsets are not \
            consecutive, or if two consumers receive different messages at the same offset.
            """)

    @Option(
        help: ArgumentHelp(
            "AMQP addresses. Queues, publishers and consumers are assigned to them in rotation. "
                + "(default: amqp://\(AMQPAddresses.local.addresses[0]))",
            valueName: "url[,url…]"), transform: AMQPAddresses.parse)
    var amqp: AMQPAddresses = .local

    @Option(
        help: ArgumentHelp("Addresses for publishers, instead of --amqp.", valueName: "url[,url…]"),
        transform: AMQPAddresses.parse)
    var publishTo: AMQPAddresses?

    @Option(
        help: ArgumentHelp("Addresses for consumers, instead of --amqp.", valueName: "url[,url…]"),
        transform: AMQPAddresses.parse)
    var consumeFrom: AMQPAddresses?

    @OptionGroup var protocols: LoadProtocolOptions

    @Option(help: "Number of queues. They are declared for the run and deleted afterwards.")
    var queues = 1

    @Option(help: "The x-queue-type of the queues; empty to omit it. With --stream-protocol, the default is stream.")
    var queueType = "quorum"

    @Option(help: "Number of random routing keys whose order is checked; 0 for none.")
    var keys = 0

    @Option(help: "Number of publishers, each with its own connection.")
    var publishers = 1

    @Option(help: "Number of consumers, each with its own connection.")
    var consumers = 1

    @Option(help: "Size of a message body in bytes.")
    var size = 1024

    @Flag(inversion: .prefixedNo, help: "Publish persistent messages (delivery mode 2).")
    var persistent = true

    @Option(help: "Maximum unconfirmed messages per publisher; 0 turns confirms off.")
    var window = 100

    @Option(help: "Total messages per second of all publishers; 0 publishes as fast as the window allows.")
    var rate = 0.0

    @Option(help: "Maximum unacknowledged messages per consumer; 0 for no limit.")
    var prefetch: UInt16 = 1_000

    @Option(help: "Number of deliveries per acknowledgement.")
    var ackEvery = 1

    @Flag(help: "Consume with automatic acknowledgements.")
    var noAck = false

    @Option(help: "Publish this many messages first, then drain them; 0 publishes and consumes concurrently.")
    var backlog: UInt64 = 0

    @Flag(name: .customLong("get"), help: "Drain the backlog with basic.get, one message at a time.")
    var usesGet = false

    @Flag(help: "Only declare the queues, one by one, and measure memory 30 seconds later.")
    var declareOnly = false

    @Option(help: "Duration of the measurement in seconds. (default: 10)")
    var seconds: Double?

    @Option(help: "Seconds of load before the measurement starts.")
    var warmup = 2.0

    @Option(
        name: .customLong("pid"), parsing: .upToNextOption,
        help: "IDs of the server processes whose CPU time and memory are measured.")
    var processes: [Int32] = []

    @Flag(help: "Run the standard set of loads instead of the load that the options describe.")
    var suite = false

    @Option(
        parsing: .upToNextOption,
        help: ArgumentHelp(
            "Run only these loads of the suite: \(LoadScenario.names).",
            valueName: "load"))
    var only: [String] = []

    @OptionGroup var other: ComparedBrokerOptions

    @Option(help: "Number of runs of each load on each broker.")
    var runs = 1

    @Option(help: "Label to include in the JSON and HTML reports.")
    var label = ""

    @OptionGroup var output: ReportOptions

    @Option(help: ArgumentHelp("Write all measurements to this file as JSON.", valueName: "file"))
    var json: String?

    @Option(help: ArgumentHelp("Write a throughput chart of a comparison to this file.", valueName: "file"))
    var svg: String?

    private var isSingleRun: Bool { !suite && other.compare == nil && runs == 1 }

    func validate() throws {
        if suite && hasCustomLoadOptions {
            throw ValidationError("--suite defines its own loads; the only load option that it accepts is --seconds.")
        }
        if !only.isEmpty && !suite { throw ValidationError("--only requires --suite.") }
        if !other.comparedProcesses.isEmpty && other.compare == nil {
            throw ValidationError("--compare-pid requires --compare.")
        }
        if (other.compareStomp != nil) != (other.compare != nil && protocols.stomp != nil) {
            throw ValidationError("A comparison over STOMP requires --stomp, --compare and --compare-stomp.")
        }
        if (other.compareStreamProtocol != nil) != (other.compare != nil && protocols.streamProtocol != nil) {
            throw ValidationError(
                "A comparison over the stream protocol requires --stream-protocol, --compare and "
                    + "--compare-stream-protocol.")
        }
        if (other.compareMqtt != nil) != (other.compare != nil && protocols.mqtt != nil) {
            throw ValidationError("A comparison over MQTT requires --mqtt, --compare and --compare-mqtt.")
        }
        if svg != nil && isSingleRun { throw ValidationError("--svg requires --suite, --compare or --runs.") }
        if !label.isEmpty && !isSingleRun { throw ValidationError("--label applies only to a single run.") }
    }

    func run() async throws {
        guard let cluster = Cluster.running else { return try await runMeasurement() }
        if RelayControl(cluster).mode.latency != nil {
            printError("the local cluster's nodes talk through the relay, which slows them down")
        }
        guard cluster.load.isRunning else { return try await runMeasurement() }
        try await reportingLocalFailures { try await LocalLoad(cluster).pausing(runMeasurement) }
    }

    func measure() async throws -> Bool {
        let environment = try output.begin(alsoWriting: [json, svg])
        guard isSingleRun else { return try await measureSeveral(environment) }
        let bench = try LoadBench(options: options)
        let report = try await MeasuringOutput.showingElapsedTime("measuring") { try await bench.run() }
        MeasuringOutput.print(report.text)
        if let json { try ReportFile.write(report.json + "\n", to: json) }
        try output.write(report.html(environment))
        return report.isClean
    }

    private func measureSeveral(_ environment: RunEnvironment) async throws -> Bool {
        let suiteScenarios = LoadScenario.suite
        for name in only where !suiteScenarios.contains(where: { $0.name == name }) {
            throw BenchError.invalidOption(
                "--only names the unknown load '\(name)'; the loads are \(LoadScenario.names)")
        }
        let scenarios =
            suite ? suiteScenarios.filter { only.isEmpty || only.contains($0.name) } : [LoadScenario(options)]
        let brokers = [options, other.options(like: options)].compactMap(\.self)
        let comparison = try LoadComparison(brokers, scenarios: scenarios, runs: runs)
        MeasuringOutput.print("Starting \(comparison.runCount.counted("run")):")
        let report = try await MeasuringOutput.showingElapsedTime("measuring") {
            try await comparison.run { MeasuringOutput.print($0.progressText) }
        }
        MeasuringOutput.print("\n" + report.text)
        if let json { try ReportFile.write(report.json + "\n", to: json) }
        if let svg { try ReportFile.write(report.svg, to: svg) }
        try output.write(report.html(environment))
        return report.isClean
    }

    private var hasCustomLoadOptions: Bool {
        var defaultOptions = LoadOptions(addresses: amqp.addresses)
        defaultOptions.processes = processes
        defaultOptions.label = label
        if let seconds { defaultOptions.seconds = seconds }
        return options != defaultOptions
    }

    private var options: LoadOptions {
        var options = LoadOptions(addresses: amqp.addresses)
        options.publisherAddresses = publishTo?.addresses ?? []
        options.consumerAddresses = consumeFrom?.addresses ?? []
        options.usesAMQP10 = protocols.amqp10
        options.stompAddresses = protocols.stomp?.settings(like: amqp) ?? []
        options.streamAddresses = protocols.streamProtocol?.settings(like: amqp) ?? []
        options.mqttAddresses = protocols.mqtt?.settings(like: amqp) ?? []
        options.isExactlyOnce = protocols.exactlyOnce
        options.queues = queues
        options.keys = keys
        options.queueType = protocols.streamProtocol != nil && queueType == "quorum" ? "stream" : queueType
        options.publishers = publishers
        options.consumers = consumers
        options.bodySize = size
        options.isPersistent = persistent
        options.confirmWindow = window
        options.rate = rate
        options.prefetch = prefetch
        options.acknowledgeEvery = ackEvery
        options.noAck = noAck
        options.backlog = backlog
        options.usesGet = usesGet
        options.declaresOnly = declareOnly
        if let seconds { options.seconds = seconds }
        options.warmup = warmup
        options.processes = processes
        options.label = label
        return options
    }
}

struct LoadProtocolOptions: ParsableArguments {
    @Flag(
        name: .customLong("amqp10"),
        help: "Publish and consume with AMQP 1.0 at the AMQP addresses, with --prefetch as the link credit.")
    var amqp10 = false

    @Option(
        help: ArgumentHelp(
            "Publish and consume with STOMP at these addresses, with receipts as confirms. The queues, the user and "
                + "the virtual host still come from --amqp.",
            valueName: "host:port[,host:port…]"))
    var stomp: HostPortAddresses?

    @Option(
        help: ArgumentHelp(
            "Publish to and read from streams with the stream protocol at these addresses. The streams, the user and "
                + "the virtual host still come from --amqp.",
            valueName: "host:port[,host:port…]"))
    var streamProtocol: HostPortAddresses?

    @Option(
        help: ArgumentHelp(
            "Publish and subscribe with MQTT 5.0 at these addresses, with topics in place of queues. Messages have QoS "
                + "1, or QoS 0 with --window 0. Sessions are persistent unless --no-persistent is given.",
            valueName: "host:port[,host:port…]"))
    var mqtt: HostPortAddresses?

    @Flag(help: "With --mqtt, use QoS 2.")
    var exactlyOnce = false
}

struct ComparedBrokerOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("Addresses of another broker to measure with the same load.", valueName: "url[,url…]"),
        transform: AMQPAddresses.parse)
    var compare: AMQPAddresses?

    @Option(help: ArgumentHelp("STOMP addresses of the other broker.", valueName: "host:port[,host:port…]"))
    var compareStomp: HostPortAddresses?

    @Option(help: ArgumentHelp("Stream protocol addresses of the other broker.", valueName: "host:port[,host:port…]"))
    var compareStreamProtocol: HostPortAddresses?

    @Option(help: ArgumentHelp("MQTT addresses of the other broker.", valueName: "host:port[,host:port…]"))
    var compareMqtt: HostPortAddresses?

    @Option(
        name: .customLong("compare-pid"), parsing: .upToNextOption,
        help: "IDs of the other broker's server processes.")
    var comparedProcesses: [Int32] = []

    func options(like primary: LoadOptions) -> LoadOptions? {
        guard let compare else { return nil }
        var options = primary
        (options.addresses, options.processes) = (compare.addresses, comparedProcesses)
        options.stompAddresses = compareStomp?.settings(like: compare) ?? []
        options.streamAddresses = compareStreamProtocol?.settings(like: compare) ?? []
        options.mqttAddresses = compareMqtt?.settings(like: compare) ?? []
        return options
    }
}

/// A comma-separated list of `host:port`.
struct HostPortAddresses: ExpressibleByArgument {
    private var addresses: [(host: String, port: Int)] = []

    init?(argument: String) {
        for item in argument.split(separator: ",", omittingEmptySubsequences: false) {
            guard let colon = item.lastIndex(of: ":"), let port = UInt16(item[colon...].dropFirst()), port > 0 else {
                return nil
            }
            let host = String(item[..<colon].filter { $0 != "[" && $0 != "]" })
            guard !host.isEmpty, !host.contains("/") else { return nil }
            addresses.append((host, Int(port)))
        }
    }

    /// Returns the addresses with the credentials and the virtual host of a broker's first AMQP address.
    func settings(like broker: AMQPAddresses) -> [ClientSettings] {
        let login = broker.addresses.first ?? ClientSettings()
        return addresses.map {
            ClientSettings(
                host: $0.host, port: $0.port, user: login.user, password: login.password, virtualHost: login.virtualHost
            )
        }
    }
}
