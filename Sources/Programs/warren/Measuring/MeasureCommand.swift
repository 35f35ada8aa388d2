import AMQPClient
import ArgumentParser
import Bench
import FaultProbes
import Foundation
import LocalCluster
import Primitives
import Synchronization

struct MeasureCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "measure",
        abstract: "Runs a checked load against any cluster while you break it, and reports each outage and any loss.",
        discussion: """
              warren measure --max-outage 1 --report run.html -- ./my-chaos-script
              warren measure --amqp amqps://user@mq-1,amqps://user@mq-2 --report upgrade.html

            It ends with the command, after --for, or at Ctrl-C. It needs nothing but AMQP 0-9-1, so it also \
            measures RabbitMQ. It uses two quorum queues of its own, named warren.measure.*, which the broker deletes \
            after ten minutes if this program is killed.

            The faults of 'warren chaos' appear by name, and 'warren chaos mark' names any other. Faults of the local \
            cluster are healed at the end.

            The exit status is 1 if a confirmed message is lost or could not be checked, if an outage exceeds \
            --max-outage, or if the command fails.
            """)

    /// How long the load goes on after the faults, so that the last one shows its effect.
    private static let trailingSeconds = 1.0

    @OptionGroup var addresses: MeasuredAddresses

    @Option(
        name: .customLong("for"), help: ArgumentHelp("End after this time, such as 90 or 30m.", valueName: "seconds"))
    var seconds: Seconds?

    @Option(help: ArgumentHelp("Fail if an outage is longer than this.", valueName: "seconds"))
    var maxOutage: Seconds?

    @Option(
        help: ArgumentHelp(
            "The shortest wait that is an outage, unless it follows a fault or a lost connection. (default: 50ms)",
            valueName: "seconds"))
    var minOutage: Seconds?

    @Option(help: "Messages per second.")
    var rate = LoadShape.light.rate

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

    private func options(for addresses: [ClientSettings]) -> MeasureOptions {
        var options = MeasureOptions(addresses: addresses)
        (options.rate, options.bodySize, options.backlog) = (rate, size, backlog)
        options.maximumOutage = maxOutage?.interval
        options.minimumOutage = minOutage?.interval ?? options.minimumOutage
        options.patience = patience?.interval ?? options.patience
        options.drainTimeout = drainTimeout?.interval ?? options.drainTimeout
        return options
    }

    func validate() throws {
        try validating { try options(for: []).validate() }
        try ChaosScript.checkProgram(of: command)
    }

    func run() async throws {
        let explicitAddresses = try addresses.settings()
        try await reportingMeasurementFailures {
            let environment = try output.begin(alsoWriting: [json], hiding: command.dropFirst().count)
            let report = try await reportingLocalFailures { try await measure(explicitAddresses) }
            MeasuringOutput.print("\n" + report.text)
            try output.conclude(with: report.verdictText) {
                try output.write(json: report.json, to: json)
                try output.write(report.html(environment))
            }
            guard report.isClean else { throw ExitCode.failure }
        }
    }

    private func measure(_ explicitAddresses: [ClientSettings]?) async throws -> MeasureReport {
        let cluster = try isLocal ? Cluster.current() : Cluster.forAnnouncements()
        let options = options(
            for: try explicitAddresses
                ?? ClientSettings.list(urls: cluster.requireMembers().map(\.amqpURL).joined(separator: ",")))
        let localAddresses = Set(cluster.members.map { $0.address(.amqp) })
        let isOfLocalCluster = options.addresses.contains {
            localAddresses.contains("\($0)".replacing("localhost", with: "127.0.0.1"))
        }
        Interruption.trap()
        let file = try MeasurementFile(
            for: "measure", in: cluster, injectsFaults: false, isOfCluster: isOfLocalCluster, queue: options.queue,
            vhost: options.addresses[0].virtualHost)
        defer { file.remove() }
        let hasLocalFault = SharedFlag()
        let host = FaultProbes.Measurement.Host(
            announcements: {
                let announcements = file.take()
                if announcements.contains(where: { $0.kind != .mark }) {
                    hasLocalFault.value.store(true, ordering: .relaxed)
                }
                return announcements
            }, isInterrupted: { Interruption.take() != nil }, print: MeasuringOutput.print,
            // The command writes to the same terminal.
            status: { [command] in if command.isEmpty { MeasuringOutput.status($0) } })
        var (status, problems): (Int32?, [String]) = (nil, [])
        var report = try await FaultProbes.Measurement.run(options, host: host) {
            status = await awaitFaults(on: cluster)
            if isLocal || hasLocalFault.value.load(ordering: .relaxed) { problems = await heal(cluster) }
        }
        (report.commandStatus, report.problems) = (status, problems)
        report.isCommandCutShort = !command.isEmpty && status == nil
        guard isLocal else { return report }
        report.network = ProbeNetwork(latency: RelayControl(cluster).mode.latency)
        let nodes = NodeList(argument: cluster.members.map(\.httpURL).joined(separator: ","))?.addresses ?? []
        report.failureTimeout = await FailoverObserver(addresses: nodes, user: "guest", password: "guest")
            .failureTimeouts().max()
        return report
    }

    /// - Returns: the command's exit status, if it has ended by itself.
    private func awaitFaults(on cluster: Cluster) async -> Int32? {
        let deadline = seconds.map { Instant.now() + $0.interval } ?? .distantFuture
        guard command.isEmpty else {
            let status = await ChaosScript(command: command, cluster: cluster).run(until: deadline)
            try? await pause(seconds: Self.trailingSeconds)
            return status
        }
        if seconds == nil { MeasuringOutput.print("Ctrl-C ends the measurement and checks every message.") }
        while Instant.now() < deadline, Interruption.take() == nil { try? await pause(seconds: 0.02) }
        return nil
    }

    /// - Returns: the reasons why the cluster could not be healed.
    private func heal(_ cluster: Cluster) async -> [String] {
        // The faults may be those of another measurement, which heals when it ends.
        guard !cluster.measurements.contains(where: { $0.isOfCluster && $0.process != "\(getpid())" }) else {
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

private final class SharedFlag: Sendable {
    let value = Atomic(false)
}
