package import NIOCore
import Primitives

/// Adds TLS to the data connections. The handshake's proofs then bind both certificates to the shared secret.
package struct PeerEncryption: Sendable {
    package struct Session {
        package var handler: any ChannelHandler
        /// Returns the certificates that both sides presented. It is called once decrypted bytes have arrived.
        package var certificates: () throws -> PeerHandshake.Certificates

        package init(handler: any ChannelHandler, certificates: @escaping () throws -> PeerHandshake.Certificates) {
            self.handler = handler
            self.certificates = certificates
        }
    }

    /// The peers with which a data connection may do without TLS.
    package enum Exemption: Sendable {
        case nobody, loopback, loopbackAndOlderReleases
    }

    let exemption: Exemption
    let makeSession: @Sendable (PeerHandshake.Role) throws -> Session

    package init(
        exempting exemption: Exemption = .nobody,
        makeSession: @escaping @Sendable (PeerHandshake.Role) throws -> Session
    ) {
        self.exemption = exemption
        self.makeSession = makeSession
    }

    /// An older peer is dialled without TLS even if that is not allowed, so that both nodes log the refusal.
    ///
    /// - Parameters:
    ///   - hosts: the addresses of both ends, as far as they are known.
    ///   - version: that of the peer's last handshake.
    func isUsed(between hosts: [String], version: UInt16?) -> Bool {
        exemption == .nobody
            || !(hosts.allSatisfy(\.isLoopbackHost) || version ?? .max < PeerHandshake.firstEncryptingVersion)
    }

    /// Why an authenticated peer may not use a connection without TLS; nil if it may.
    func refusal(ofUnencrypted peer: AuthenticatedPeer, at host: String) -> PeerRefusal? {
        let isOlder = peer.version < PeerHandshake.firstEncryptingVersion
        if exemption != .nobody && host.isLoopbackHost || exemption == .loopbackAndOlderReleases && isOlder {
            return nil
        }
        let step = isOlder ? "; set cluster.allow_unencrypted = true until all nodes are upgraded" : ""
        return PeerRefusal(.version, "the connection is not encrypted\(step)")
    }
}
