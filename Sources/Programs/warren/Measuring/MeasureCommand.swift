import AMQPClient
import ArgumentParser
import Bench
import FaultProbes
import Foundation
import LocalCluster
import ManagementClient
import ManagementFormat
import Primitives

struct MeasureCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "measure",
        abstract: "Runs a checked load against any cluster while you break it, and reports each outage and any loss.",
        discussion: """
              warren measure --max-outage 1 --report run.html -- ./my-chaos-script
              warren measure --amqp amqps://user@mq-1,amqps://user@mq-2 --report upgrade.html

            It keeps a lane, a publisher and a consumer, on each address, or three on a single one. The failover time \
            is how long the queue delivered nothing, or more than half of the lanes got no confirm. The longest \
            client wait is the worst that any lane saw, even on the failed node.

            It ends with the command, after --for, or at Ctrl-C. It needs nothing but AMQP 0-9-1, so it also \
            measures RabbitMQ. It uses three quorum queues of its own, named warren.measure.*, which the broker \
            deletes after ten minutes if this program is killed. The command finds the measured one in MEASURED_QUEUE.

            The faults of 'warren chaos' appear by name, and 'warren chaos mark' names any other. Faults of the local \
            cluster are healed at the end of each run.

            The exit status is 1 if a confirmed message is lost, duplicated, reordered or could not be checked, if a \
            limit is exceeded, if an outage has not ended, or if the command fails. It is 130 if a signal interrupts \
            the command.
            """)

    @OptionGroup var addresses: MeasuredAddresses

    @Option(
        name: .customLong("for"),
        help: ArgumentHelp("End a run after this time, such as 90 or 30m.", valueName: "seconds"))
    var seconds: Seconds?

    @Option(help: ArgumentHelp("Fail if the failover time is longer than this.", valueName: "seconds"))
    var maxOutage: Seconds?

    @Option(help: ArgumentHelp("Fail if any client waits longer than this.", valueName: "seconds"))
    var maxClientWait: Seconds?

    @Option(help: "Run the command this many times, and give the median and the range for each kind of fault.")
    var runs = 1

    @Option(help: "A name for the measurement in reports and comparisons.")
    var label: String?

    @Option(
        help: ArgumentHelp("Include the text of this file, such as the script, in the HTML report.", valueName: "file"))
    var attach: String?

    @Option(
        help: ArgumentHelp(
            "The shortest wait that is an outage, unless it follows a fault or a lost connection. (default: 50ms)",
            valueName: "seconds"))
    var minOutage: Seconds?

    @Option(help: "Messages per second over all lanes. (default: 200 for each lane)")
    var rate: Double?

    @Option(help: "Size of a message body in bytes.")
    var size = 64

    @Option(help: "How many messages wait in a second queue throughout. (default: 1000, or fewer large ones)")
    var backlog: Int?

    @Option(
        help: ArgumentHelp(
            "How long a client waits for an answer before it tries the next address. (default: 5)", valueName: "seconds"
        ))
    var patience: Seconds?

    @Option(
        help: ArgumentHelp(
            "How long to wait at the end for a broker that does not deliver. (default: 30)", valueName: "seconds"))
    var drainTimeout: Seconds?

    @OptionGroup var output: ReportOptions

    @Option(help: ArgumentHelp("Write all measurements to this file as JSON, for 'warren compare'.", valueName: "file"))
    var json: String?

    @Argument(parsing: .postTerminator, help: "The command that causes the faults, after --.")
    var command: [String] = []

    var isLocal: Bool { addresses.amqp == nil }

    private func options(for addresses: [ClientSettings], localCluster: Cluster? = nil) -> MeasureOptions {
        var options = MeasureOptions(addresses: addresses, localCluster: localCluster)
        (options.rate, options.bodySize, options.backlog) = (rate, size, backlog)
        (options.maximumOutage, options.maximumClientWait) = (maxOutage?.interval, maxClientWait?.interval)
        options.minimumOutage = minOutage?.interval ?? options.minimumOutage
        options.patience = patience?.interval ?? options.patience
        options.drainTimeout = drainTimeout?.interval ?? options.drainTimeout
        return options
    }

    func validate() throws {
        try validating { try options(for: []).validate() }
        try ChaosScript.checkProgram(of: command)
        guard (1...100).contains(runs) else { throw ValidationError("--runs must be between 1 and 100.") }
        guard runs == 1 || !command.isEmpty else { throw ValidationError("--runs needs a command after --.") }
        guard attach == nil || output.report != nil else { throw ValidationError("--attach needs --report.") }
        guard (1...40).contains(label?.count ?? 1) else {
            throw ValidationError("--label must have from 1 to 40 characters.")
        }
    }

    func run() async throws {
        let explicitAddresses = try addresses.settings()
        try await reportingMeasurementFailures {
            let environment = try output.begin(
                alsoWriting: [json], reading: [attach, command.first], hiding: command.dropFirst().count)
            let attachment = try attach.map { (URL(filePath: $0).lastPathComponent, try Self.text(of: $0)) }
            let series = try await reportingLocalFailures {
                let cluster = try isLocal ? Cluster.current() : Cluster.forAnnouncements()
                if isLocal { _ = try cluster.requireMembers() }
                // Another broker may use the ports of a local cluster that is down.
                let mayBeLocal = isLocal || cluster.members.contains(where: \.isRunning)
                let options = options(
                    for: explicitAddresses ?? cluster.amqpAddresses, localCluster: mayBeLocal ? cluster : nil)
                try options.validate()
                return MeasureSeries(
                    options, script: ChaosScript(command: command, cluster: cluster), limit: seconds?.interval)
            }
            var report = try await reportingLocalFailures { try await series.run(times: runs) }
            (report.label, report.attachment) = (label?.printable, attachment)
            report.program = command.first.map { URL(filePath: $0).lastPathComponent.printable }
            MeasuringOutput.print("\n" + report.text)
            try output.conclude(with: report.verdictText) {
                try output.write(json: report.json, to: json)
                try output.write(report.html(environment))
            }
            guard report.isOk else {
                throw series.wasSignalled && report.interruption != nil ? ExitCode(130) : .failure
            }
        }
    }

    private static func text(of path: String) throws -> String {
        do { return try TextFile(path, limit: 1 << 20).text } catch {
            throw BenchError.fileFailed("--attach: \(path) \(error)")
        }
    }
}
