import Gateway
import ManagementClient
import Settings

/// The node on this machine, which probes and package scripts find through its own configuration.
struct LocalNode {
    let configuration: ServerConfiguration
    private let url: String

    /// Errors in the configuration are ignored, because an edited file must not fail the probes of a running node.
    init(_ sources: ConfigurationSources) {
        configuration = sources.checked(readsDefinitions: false).configuration
        var address = configuration.plainManagement ?? configuration.secureManagement ?? configuration.management
        if [ListenAddress.everywhere, "0.0.0.0"].contains(address.host) { address.host = "127.0.0.1" }
        url = "\(configuration.plainManagement == nil ? "https" : "http")://\(address)"
    }

    /// The options with which a `warren` command reaches the node as its default user.
    ///
    /// The certificate is not verified: it rarely names the listener's address, and the traffic stays on this machine.
    var commandOptions: [String] {
        let user = configuration.firstUser
        return ["--node=\(url)", "--insecure", "--user=\(user.name)", "--password=\(user.password)"]
    }

    /// Returns a client for the routes that need no login.
    func client(timeout: Duration) throws(ManagementFailure) -> ManagementClient {
        guard let address = NodeAddress(url) else { throw .unreachable(["\(url) is not a valid address"]) }
        return ManagementClient(nodes: [address], user: "", password: "", trust: .anybody, silenceLimit: timeout)
    }
}
