import ArgumentParser
import ManagementClient
import Settings

/// Tells the Debian package whether it may restart the running node, which is of an earlier release.
struct StandaloneCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "is-standalone", abstract: "Exits with 1 if the node on this machine may belong to a cluster.",
        shouldDisplay: false)

    @OptionGroup var sources: ConfigurationSources

    func run() async throws {
        guard await isStandalone(LocalNode(sources)) else { throw ExitCode.failure }
    }

    private func isStandalone(_ node: LocalNode) async -> Bool {
        guard node.configuration.discovery == nil, node.configuration.nodes.count <= 1 else { return false }
        // Nodes that joined later are not in the configuration.
        guard let metrics = try? await node.withToolLogin.client(timeout: .seconds(20), logsIn: true).metrics() else {
            // A node without a cluster secret cannot have been joined by others.
            return !node.configuration.hasPeerSecret
        }
        return !metrics.split(separator: "\n").contains { $0.hasPrefix("warren_peer_connected{") }
    }
}
