import NIOCore
public import NIOSSL

/// How connections are encrypted and whom they trust. Making one reads files: make it once, and on no event loop.
public struct ClientTLS: Sendable {
    private let context: NIOSSLContext
    private let serverName: String?

    /// TLS 1.2 or later; the server's certificate must be signed by a trusted authority and be made for the host.
    ///
    /// - Parameters:
    ///   - authorities: a PEM file with the certificates to trust in place of the system's.
    ///   - identity: PEM files with the client's own certificate chain and key, for servers that ask for one.
    ///   - serverName: the name to ask for and to expect, if it is not the host's. A host name with an underscore,
    ///     as services of Docker Compose may have, never matches a certificate and needs one.
    /// - Throws: `tlsFailed` for a file that cannot be read.
    public init(
        authorities: String? = nil, identity: (certificate: String, key: String)? = nil, serverName: String? = nil
    ) throws(ClientError) {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        do {
            if let authorities {
                configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMFile(authorities))
            }
            if let (certificate, key) = identity {
                configuration.certificateChain = try NIOSSLCertificate.fromPEMFile(certificate).map { .certificate($0) }
                configuration.privateKey = .privateKey(try NIOSSLPrivateKey(file: key, format: .pem))
            }
        } catch {
            throw .tlsFailed("cannot read a certificate or key: \(error)")
        }
        try self.init(configuration, serverName: serverName)
    }

    /// Whatever NIOSSL can do.
    ///
    /// - Throws: `tlsFailed` for a configuration that it refuses.
    public init(_ configuration: TLSConfiguration, serverName: String? = nil) throws(ClientError) {
        do {
            context = try NIOSSLContext(configuration: configuration)
        } catch {
            throw .tlsFailed("\(error)")
        }
        self.serverName = serverName
    }

    func handler(for host: String) throws -> NIOSSLClientHandler {
        let name = serverName ?? host
        // An address may not be sent as a name. Without one, the certificate is held against the peer's address.
        let isAddress = (try? SocketAddress(ipAddress: name, port: 0)) != nil
        return try NIOSSLClientHandler(context: context, serverHostname: isAddress ? nil : name)
    }
}

extension ClientTLS: Hashable {
    /// Equal to its copies only.
    public static func == (a: ClientTLS, b: ClientTLS) -> Bool { a.context === b.context }
    /// Copies have equal hashes.
    public func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(context)) }
}
