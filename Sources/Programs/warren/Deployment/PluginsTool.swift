import ArgumentParser
import Foundation
import Gateway
import ManagementClient
import ManagementFormat
import Settings

/// `rabbitmq-plugins`, which edits the file `enabled_plugins`.
struct PluginsTool {
    private let subcommand: String
    private let names: [String]
    private let options: Set<String>
    private let localNode: LocalNode

    /// Nil unless the words are a supported subcommand.
    init?(_ words: [String], on localNode: LocalNode) {
        let positionals = words.filter { !$0.hasPrefix("-") }
        options = Set(words).subtracting(positionals)
        subcommand = positionals.first ?? ""
        names = Array(positionals.dropFirst())
        self.localNode = localNode
        let allowedOptions =
            subcommand == "list" ? ["-e", "-E", "-m", "--enabled", "--minimal"] : ["--offline", "--online"]
        guard options.isSubset(of: allowedOptions),
            ["list", "set"].contains(subcommand)
                || ["enable", "disable", "is_enabled"].contains(subcommand) && !names.isEmpty
        else { return nil }
    }

    private var enabledPlugins: [String] { EnabledPlugins.names(in: localNode.plugins?.value ?? "") }

    private func printError(_ reason: String) { StandardError.write("warren: \(reason)") }

    /// The plugins whose features are built in, and which only decide who may use them.
    private static let openers = [EnabledPlugins.events, EnabledPlugins.metrics]

    private func isAlwaysOn(_ name: String) -> Bool {
        EnabledPlugins.served.contains(name) && !(EnabledPlugins.optional + Self.openers).contains(name)
    }

    private func isEnabled(_ name: String) -> Bool {
        isAlwaysOn(name) || EnabledPlugins.served.contains(name) && enabledPlugins.contains(name)
    }

    func run() async throws {
        switch subcommand {
        case "list":
            let showsAll = options.isDisjoint(with: ["-e", "-E", "--enabled"])
            for name in EnabledPlugins.served
            where (showsAll || isEnabled(name)) && names.allSatisfy({ name.contains($0) }) {
                print(
                    options.isDisjoint(with: ["-m", "--minimal"]) ? "[\(isEnabled(name) ? "E*" : "  ")] \(name)" : name)
            }
        case "is_enabled":
            for name in names { print("Plugin \(name) is \(isEnabled(name) ? "enabled" : "not enabled")") }
            guard names.allSatisfy(isEnabled) else { throw ExitCode(EX_UNAVAILABLE) }
        case "disable":
            for name in names where isAlwaysOn(name) {
                printError("\(name) is built in, and stays on")
            }
            try await save(enabledPlugins.filter { !names.contains($0) })
        default:
            // Deduplication is built in, so enabling its plugin only prints a warning.
            for warning in names.compactMap(EnabledPlugins.warning) { printError(warning) }
            guard names.allSatisfy({ EnabledPlugins.served.contains($0) || $0 == "rabbitmq_message_deduplication" })
            else {
                throw ExitCode(EX_USAGE)
            }
            try await save(Set(subcommand == "set" ? names : enabledPlugins + names).sorted())
        }
    }

    private func save(_ plugins: [String]) async throws {
        let changedPlugins = Set(plugins).symmetricDifference(enabledPlugins)
        guard !changedPlugins.isEmpty else { return print("The plugins are unchanged.") }
        let path = SettingsLoader.pluginsFile(variables: ProcessInfo.processInfo.environment)
        let text = "[\(plugins.joined(separator: ","))].\n"
        // Try both ways: a bind-mounted file cannot be replaced, and a file that root owns cannot be overwritten.
        let isSaved = [true, false].contains { (try? text.write(toFile: path, atomically: $0, encoding: .utf8)) != nil }
        guard !changedPlugins.isDisjoint(with: EnabledPlugins.optional) else {
            let opensAccess = !changedPlugins.isDisjoint(with: Self.openers)
            let note = isSaved ? "changes when the node starts" : "is unchanged, because \(path) cannot be written"
            return print("These features are built in." + (opensAccess ? " Who may use them \(note)." : ""))
        }
        let reconfiguredNode = try LocalNode.inContainerImage()
        guard isSaved, Set(EnabledPlugins.names(in: reconfiguredNode.plugins?.value ?? "")) == Set(plugins) else {
            printError(
                isSaved
                    ? "\(reconfiguredNode.plugins?.origin ?? "another setting") overrides \(path)"
                    : "cannot write \(path)")
            throw ExitCode(EX_CANTCREAT)
        }
        let client = try localNode.withToolLogin.client(timeout: .seconds(20), logsIn: true)
        guard !options.contains("--offline"), (try? await client.metrics()) != nil else {
            return print("The change takes effect when the node starts.")
        }
        try await restart(client, as: reconfiguredNode)
    }

    /// Restarts the node, because it opens its listeners only at startup. The restart is refused if the node has
    /// clients, peers, or transient queues or exchanges.
    private func restart(_ client: ManagementClient, as reconfiguredNode: LocalNode) async throws {
        guard reconfiguredNode.isValid,
            let nodes = try? await client.listNodes(), nodes.count == 1,
            let process = nodes[0].os_pid.flatMap({ pid_t($0) }), LocalNode.isServer(process),
            await PluginsTool.isAllDurable(client),
            (try? await client.metrics())?.contains("\nrabbitmq_connections 0\n") == true,
            kill(process, SIGUSR2) == 0
        else {
            printError("the change is saved, and takes effect when you restart the node")
            throw ExitCode(EX_TEMPFAIL)
        }
        let restartedAt = ContinuousClock.now
        var failure: String? = "the node has not restarted"
        _ = try await Polling.wait(seconds: 300) {
            // The restarted node has a new token.
            guard let client = try? localNode.withToolLogin.client(timeout: .seconds(20), logsIn: true),
                let uptime = try? await client.listNodes().first?.uptime,
                .milliseconds(uptime) <= .now - restartedAt
            else { return false }
            failure = await RabbitMQProbe.ports.failure(of: client, configuration: reconfiguredNode.configuration)
            return failure == nil || uptime > 10_000
        }
        guard let failure else { return print("The node has restarted with these plugins.") }
        printError(failure)
        throw ExitCode(EX_UNAVAILABLE)
    }

    private static func isAllDurable(_ client: ManagementClient) async -> Bool {
        for kind in ["queues", "exchanges"] {
            guard let objects = try? await client.get([kind]).array,
                objects.allSatisfy({ $0["durable"] == true && $0["auto_delete"] != true && $0["exclusive"] != true })
            else {
                return false
            }
        }
        return true
    }
}
