import NIOSSL

/// Whose certificates a client believes.
package enum ServerTrust: Hashable, Sendable {
    /// The authorities that the system trusts.
    case system
    /// Those in a PEM file.
    case authorities(file: String)
    /// Everybody: nobody listens, but it may be anybody who answers.
    case anybody

    /// - Throws: `UnreadableAuthorities`.
    func makeContext() throws -> NIOSSLContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        switch self {
        case .system: break
        case .anybody: configuration.certificateVerification = .none
        case .authorities(let file):
            guard let authorities = try? NIOSSLCertificate.fromPEMFile(file), !authorities.isEmpty else {
                throw UnreadableAuthorities(file: file)
            }
            configuration.trustRoots = .certificates(authorities)
        }
        return try NIOSSLContext(configuration: configuration)
    }
}

/// A file without certificates.
struct UnreadableAuthorities: Error, CustomStringConvertible {
    let file: String

    var description: String { "cannot read any certificate from \(file)" }
}
