package import NIOCore

/// Adds TLS to the data connections. Certificates are verified in addition to the shared secret.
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

    package var makeSession: @Sendable (PeerHandshake.Role) throws -> Session

    package init(makeSession: @escaping @Sendable (PeerHandshake.Role) throws -> Session) {
        self.makeSession = makeSession
    }
}
