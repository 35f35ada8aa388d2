package import Primitives

package enum ServerTrust: Hashable, Sendable {
    /// Those signed by an authority that the system trusts.
    case system
    /// Those signed by an authority in a PEM file.
    case authorities(file: String)
    /// All. The connection is encrypted, but the server is not authenticated.
    case anybody

    package var options: ClientTLSOptions {
        var options = ClientTLSOptions()
        options.verifiesPeer = self != .anybody
        if case .authorities(let file) = self { options.authorityFile = file }
        return options
    }
}
