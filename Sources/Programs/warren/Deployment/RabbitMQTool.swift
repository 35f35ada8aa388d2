import ArgumentParser
import Foundation
import ManagementClient
import Settings

/// The subcommands of RabbitMQ's tools that health checks, start scripts and stop hooks use.
///
/// The container image links the tools' names to `warren`, which then runs this command instead of its own.
struct RabbitMQTool: AsyncParsableCommand {
    private static let name = CommandLine.arguments.first?.split(separator: "/").last.map { String($0) } ?? ""

    /// Whether the process was started under the name of one of the tools.
    static var isInvoked: Bool {
        ["ctl", "-diagnostics", "-upgrade", "-queues", "-streams", "-plugins", "admin"].contains {
            name == "rabbitmq" + $0
        }
    }

    static var command: any ParsableCommand.Type { name == "rabbitmqadmin" ? AdminTool.self : RabbitMQTool.self }

    static let configuration = CommandConfiguration(
        commandName: name, abstract: "Runs RabbitMQ's health checks and set-up commands on this machine's Warren node.",
        discussion: "Use 'warren' for everything else.")

    @Flag(name: .shortAndLong, help: "Print nothing if a check passes, and no title above a list.")
    var quiet = false

    @Flag(name: .shortAndLong, help: "Like --quiet, and print no column names.")
    var silent = false

    @Option(name: .shortAndLong, help: "How long to wait, in seconds.")
    var timeout: String?

    @Option(name: .shortAndLong, help: "The node, which must be on this machine.")
    var node: String?

    @Flag(name: .shortAndLong, help: "Has no effect.")
    var longnames = false

    @Option(name: [.customLong("erlang-cookie"), .customLong("pid"), .customShort("P")], help: "Has no effect.")
    var ignored: [String] = []

    @Option(name: [.customShort("p"), .long], help: "The virtual host.")
    var vhost = "/"

    @Argument(parsing: .allUnrecognized, help: "The subcommand and its arguments.")
    var words: [String] = []

    func validate() throws {
        guard !words.contains("--help"), words.first != "help" else { throw CleanExit.helpRequest() }
        guard let host = node?.split(separator: "@").dropFirst().first.map({ String($0) }) else { return }
        guard host == Machine.this.hostName || Machine.this.isHere(host) else {
            throw ValidationError("\(host) is another machine. Use 'warren' with --node to reach it.")
        }
    }

    func run() async throws {
        guard let subcommand = words.first else { throw ValidationError("Missing subcommand.") }
        let localNode = try LocalNode.inContainerImage()
        // Scripts keep RabbitMQ's node names, so only the name of another member is an error.
        if let name = node?.prefix(while: { $0 != "@" }), let own = try? localNode.configuration.ownNode(),
            name != own.name, localNode.configuration.nodes.contains(where: { $0.name == name })
        {
            throw ValidationError("\(name) is another node. Use 'warren' with --node to reach it.")
        }
        do {
            if Self.name == "rabbitmq-plugins", let tool = PluginsTool(words, on: localNode) {
                try await tool.run()
            } else if let probe = RabbitMQProbe(words) {
                try await check(probe, on: localNode)
                if !quiet && !silent { print(subcommand == "ping" ? "Ping succeeded" : "ok") }
            } else if words == ["cluster_status"] {
                try await check(.running, on: localNode)
                // As a probe, this must not fail because another node is down.
                try? await runWarren(["cluster", "status"], on: localNode)
            } else if Self.name == "rabbitmqctl", let action = try setup?.action() {
                try await check(.alive, on: localNode)
                try await check(.startup, on: localNode)
                try await action(
                    try localNode.withToolLogin.client(timeout: .seconds(try seconds(default: 60)), logsIn: true))
            } else if ["stop", "shutdown"].contains(subcommand) {
                try await stop(localNode)
            } else if let arguments = try MaintenanceCommand.arguments(for: words, vhost: vhost, timeout: seconds) {
                try await runWarren(arguments, on: localNode)
            } else if let reason = MaintenanceCommand.reasonToSkip(subcommand) {
                if !quiet && !silent { print("Nothing to do. \(reason)") }
            } else if words == ["eval", "rabbit_nodes:reached_target_cluster_size()."] {
                // The startup probe of RabbitMQ's operator.
                let client = try localNode.client(timeout: .seconds(try seconds(default: 60)))
                print(try await client.check(["reached-target-cluster-size"]).isOk)
            } else {
                let isKnownProbe = RabbitMQProbe([subcommand]) != nil || RabbitMQProbe([subcommand, ""]) != nil
                let hasOption = words.contains { $0.hasPrefix("--") }
                let qualifier = isKnownProbe ? " in this form" : hasOption ? " with these options" : ""
                printError("'\(Self.name) \(subcommand)' is not supported\(qualifier).")
                printError(RabbitMQEquivalents.advice(for: subcommand, of: Self.name))
                throw ExitCode(EX_USAGE)
            }
        } catch let failure as ManagementFailure {
            printError(failure.description)
            throw ExitCode(EX_UNAVAILABLE)
        }
    }

    private var setup: SetupCommand? {
        SetupCommand(words, vhost: vhost, listing: ToolListing(hasTitle: !quiet && !silent, hasHeader: !silent))
    }

    private func stop(_ localNode: LocalNode) async throws {
        guard let process = ToolToken(of: localNode.configuration)?.process else {
            try await check(.alive, on: localNode)
            printError(RabbitMQEquivalents.advice(for: "stop", of: Self.name))
            throw ExitCode(EX_USAGE)
        }
        let limit = try seconds(default: 120)
        if kill(process, SIGTERM) == 0 {
            _ = try await Polling.wait(seconds: limit) { !LocalNode.isServer(process) }
        }
        guard LocalNode.isServer(process) else { return }
        printError("the node has not stopped")
        throw ExitCode(EX_TEMPFAIL)
    }

    private func runWarren(_ arguments: [String], on localNode: LocalNode) async throws {
        var command =
            try Warren.parseAsRoot(arguments + localNode.withToolLogin.commandOptions) as? any AsyncParsableCommand
        try await command?.run()
    }

    private func check(_ probe: RabbitMQProbe, on localNode: LocalNode) async throws {
        let limit = try seconds(default: probe == .startup ? 300 : 60)
        let client =
            try probe == .synchronized
            ? localNode.withToolLogin.client(timeout: .seconds(limit), logsIn: true)
            : localNode.client(timeout: .seconds(limit))
        var failure: String?
        _ = try await Polling.wait(seconds: limit) {
            failure = await probe.failure(of: client, configuration: localNode.configuration)
            return failure == nil || probe != .startup
        }
        if let failure {
            printError(failure)
            throw ExitCode(EX_UNAVAILABLE)
        }
    }

    private func seconds(default defaultSeconds: Int) throws -> Int {
        guard let timeout else { return defaultSeconds }
        let year = 365 * 86_400
        guard let seconds = timeout == "infinity" ? year : Int(timeout), seconds > 0 else {
            throw ValidationError("--timeout must be a positive number of seconds, or 'infinity'.")
        }
        return min(seconds, year)
    }
}
