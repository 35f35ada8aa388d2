public import NIOSSL
import Networking
import Primitives

/// The TLS settings of connections. The initializer reads files, so call it once, and not on an event loop.
public struct ClientTLS: Sendable {
    let client: TLSClient

    /// Uses TLS 1.2 or later. The server's certificate must be signed by a trusted authority and be valid for the host.
    ///
    /// - Parameters:
    ///   - authorities: a PEM file with the certificates to trust in place of the system's.
    ///   - identity: PEM files with the client's own certificate chain and key, for servers that ask for one.
    ///   - serverName: the name for SNI and verification, if it is not the host's. It is required for a host name with
    ///     an underscore, as in Docker Compose, which never matches a certificate.
    /// - Throws: `tlsFailed` for a file that cannot be read.
    public init(
        authorities: String? = nil, identity: (certificate: String, key: String)? = nil, serverName: String? = nil
    ) throws(ClientError) {
        var options = ClientTLSOptions()
        options.authorityFile = authorities
        options.certificateFile = identity?.certificate
        options.keyFile = identity?.key
        options.serverName = serverName
        do {
            client = try TLSClient(options)
        } catch {
            throw .tlsFailed("\(error)")
        }
    }

    /// Takes any configuration of NIOSSL. With full verification, the certificate must be valid for the host name.
    ///
    /// - Throws: `tlsFailed` for a configuration that it refuses.
    public init(_ configuration: TLSConfiguration, serverName: String? = nil) throws(ClientError) {
        do {
            client = try TLSClient(configuration: configuration, serverName: serverName)
        } catch {
            throw .tlsFailed("\(error)")
        }
    }
}

extension ClientTLS: Hashable {
    /// Compares by identity: a value equals only its copies.
    public static func == (a: ClientTLS, b: ClientTLS) -> Bool { a.client === b.client }
    /// Copies have equal hashes.
    public func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(client)) }
}
