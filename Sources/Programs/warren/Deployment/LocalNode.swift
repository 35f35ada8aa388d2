import ArgumentParser
import Foundation
import Gateway
import ManagementClient
import Settings

/// The node on this machine, which probes and package scripts find through its own configuration.
struct LocalNode {
    let configuration: ServerConfiguration
    let isValid: Bool
    let plugins: Setting?
    var login: (user: String, password: String)
    private let url: String

    /// Errors in the configuration are ignored, because an edited file must not fail the probes of a running node.
    init(_ sources: ConfigurationSources) {
        let checkResult = sources.checked(readsDefinitions: false)
        configuration = checkResult.configuration
        isValid = checkResult.problems.isEmpty
        plugins = checkResult.settings.last { $0.key == EnabledPlugins.fileName }
        login = (configuration.firstUser.name, configuration.firstUser.password)
        var address = configuration.plainManagement ?? configuration.secureManagement ?? configuration.management
        if [ListenAddress.everywhere, "0.0.0.0"].contains(address.host) { address.host = "127.0.0.1" }
        url = "\(configuration.plainManagement == nil ? "https" : "http")://\(address)"
    }

    private static let installedConfigPath = "/etc/warren/warren.conf"

    /// Whether this machine has an installed broker's configuration. The package closes its directory to other users.
    static var isInstalled: Bool { access(installedConfigPath, F_OK) == 0 || errno == EACCES }

    static func inContainerImage() throws -> LocalNode {
        let file = installedConfigPath
        return LocalNode(
            try ConfigurationSources.parse(FileManager.default.fileExists(atPath: file) ? ["--config", file] : []))
    }

    static func isServer(_ process: pid_t) -> Bool {
        let arguments = FileManager.default.contents(atPath: "/proc/\(process)/cmdline")?.split(separator: 0) ?? []
        return arguments.count > 1 && String(decoding: arguments[0], as: UTF8.self).hasSuffix("warren")
            && arguments[1].elementsEqual("server".utf8)
    }

    var withToolLogin: LocalNode {
        var node = self
        node.login = ToolToken(of: configuration)?.login ?? login
        return node
    }

    /// The options with which a `warren` command reaches the node.
    ///
    /// The certificate is not verified: it rarely names the listener's address, and the traffic stays on this machine.
    var commandOptions: [String] {
        ["--node=\(url)", "--insecure", "--user=\(login.user)", "--password=\(login.password)"]
    }

    /// - Parameter logsIn: false for the routes that need no login.
    func client(timeout: Duration, logsIn: Bool = false) throws(ManagementFailure) -> ManagementClient {
        guard let address = NodeAddress(url) else { throw .unreachable(["\(url) is not a valid address"]) }
        return ManagementClient(
            nodes: [address], user: logsIn ? login.user : "", password: logsIn ? login.password : "", trust: .anybody,
            silenceLimit: timeout)
    }
}
