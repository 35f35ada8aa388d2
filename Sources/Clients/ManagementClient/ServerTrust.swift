package import Primitives

package enum ServerTrust: Hashable, Sendable {
    case system
    /// Accepts certificates signed by a CA in a PEM file.
    case authorities(file: String)
    /// Accepts any certificate. The connection is encrypted, but the server is not authenticated.
    case anybody

    package var options: ClientTLSOptions {
        var options = ClientTLSOptions()
        options.verifiesPeer = self != .anybody
        if case .authorities(let file) = self { options.authorityFile = file }
        return options
    }
}
