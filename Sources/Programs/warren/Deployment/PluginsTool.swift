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
    private let local: LocalNode

    /// Nil unless the words are a supported subcommand.
    init?(_ words: [String], on local: LocalNode) {
        let plain = words.filter { !$0.hasPrefix("-") }
        options = Set(words).subtracting(plain)
        subcommand = plain.first ?? ""
        names = Array(plain.dropFirst())
        self.local = local
        let known = subcommand == "list" ? ["-e", "-E", "-m", "--enabled", "--minimal"] : ["--offline", "--online"]
        guard options.isSubset(of: known),
            ["list", "set"].contains(subcommand)
                || ["enable", "disable", "is_enabled"].contains(subcommand) && !names.isEmpty
        else { return nil }
    }

    private var enabled: [String] { EnabledPlugins.names(in: local.plugins?.value ?? "") }

    private func complain(_ reason: String) { StandardError.write("warren: \(reason)") }

    private func isOn(_ name: String) -> Bool {
        EnabledPlugins.served.contains(name) && (enabled.contains(name) || !EnabledPlugins.optional.contains(name))
    }

    func run() async throws {
        switch subcommand {
        case "list":
            let showsAll = options.isDisjoint(with: ["-e", "-E", "--enabled"])
            for name in EnabledPlugins.served where (showsAll || isOn(name)) && names.allSatisfy({ name.contains($0) })
            {
                print(options.isDisjoint(with: ["-m", "--minimal"]) ? "[\(isOn(name) ? "E*" : "  ")] \(name)" : name)
            }
        case "is_enabled":
            for name in names { print("Plugin \(name) is \(isOn(name) ? "enabled" : "not enabled")") }
            guard names.allSatisfy(isOn) else { throw ExitCode(EX_UNAVAILABLE) }
        case "disable":
            for name in names where isOn(name) && !EnabledPlugins.optional.contains(name) {
                complain("\(name) is built in, and stays on")
            }
            try await save(enabled.filter { !names.contains($0) })
        default:
            // Deduplication is built in, so enabling its plugin only prints a warning.
            for warning in names.compactMap(EnabledPlugins.warning) { complain(warning) }
            guard names.allSatisfy({ EnabledPlugins.served.contains($0) || $0 == "rabbitmq_message_deduplication" })
            else {
                throw ExitCode(EX_USAGE)
            }
            try await save(Set(subcommand == "set" ? names : enabled + names).sorted())
        }
    }

    private func save(_ plugins: [String]) async throws {
        let changed = Set(plugins).symmetricDifference(enabled)
        guard !changed.isEmpty else { return print("The plugins are unchanged.") }
        let path = SettingsLoader.pluginsFile(variables: ProcessInfo.processInfo.environment)
        let text = "[\(plugins.joined(separator: ","))].\n"
        // Try both ways: a bind-mounted file cannot be replaced, and a file that root owns cannot be overwritten.
        let isSaved = [true, false].contains { (try? text.write(toFile: path, atomically: $0, encoding: .utf8)) != nil }
        guard !changed.isDisjoint(with: EnabledPlugins.optional) else { return print("These features are built in.") }
        let next = try LocalNode.ofImage()
        guard isSaved, Set(EnabledPlugins.names(in: next.plugins?.value ?? "")) == Set(plugins) else {
            complain(
                isSaved ? "\(next.plugins?.origin ?? "another setting") overrides \(path)" : "cannot write \(path)")
            throw ExitCode(EX_CANTCREAT)
        }
        let client = try local.asOperator.client(timeout: .seconds(20), logsIn: true)
        guard !options.contains("--offline"), (try? await client.metrics()) != nil else {
            return print("The change takes effect when the node starts.")
        }
        try await restart(client, as: next)
    }

    /// Restarts the node, because it opens its listeners only at startup. The restart is refused if the node has
    /// clients, peers, or transient queues or exchanges.
    private func restart(_ client: ManagementClient, as next: LocalNode) async throws {
        guard next.isValid,
            let nodes = try? await client.listNodes(), nodes.count == 1,
            let process = nodes[0].os_pid.flatMap({ pid_t($0) }), LocalNode.isServer(process),
            await PluginsTool.isAllDurable(client),
            (try? await client.metrics())?.contains("\nrabbitmq_connections 0\n") == true,
            kill(process, SIGUSR2) == 0
        else {
            complain("the change is saved, and takes effect when you restart the node")
            throw ExitCode(EX_TEMPFAIL)
        }
        let began = ContinuousClock.now
        var failure: String? = "the node has not restarted"
        _ = try await Polling.wait(seconds: 300) {
            // The restarted node has a new token.
            guard let client = try? local.asOperator.client(timeout: .seconds(20), logsIn: true),
                let uptime = try? await client.listNodes().first?.uptime,
                .milliseconds(uptime) <= .now - began
            else { return false }
            failure = await RabbitMQProbe.ports.failure(of: client, configuration: next.configuration)
            return failure == nil || uptime > 10_000
        }
        guard let failure else { return print("The node has restarted with these plugins.") }
        complain(failure)
        throw ExitCode(EX_UNAVAILABLE)
    }

    private static func isAllDurable(_ client: ManagementClient) async -> Bool {
        for kind in ["queues", "exchanges"] {
            guard let all = try? await client.get([kind]).array,
                all.allSatisfy({ $0["durable"] == true && $0["auto_delete"] != true && $0["exclusive"] != true })
            else {
                return false
            }
        }
        return true
    }

    /// Whether the process is a Warren server. From another container, the node's process ID may name any process.
}
