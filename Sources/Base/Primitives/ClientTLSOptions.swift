/// How a client verifies a server, and which certificate it presents.
package struct ClientTLSOptions: Hashable, Sendable {
    /// Nil for the authorities that the system trusts.
    package var authorityFile: String?
    package var certificateFile: String?
    /// Nil if the key is in the certificate's file.
    package var keyFile: String?
    package var keyPassword: String?
    package var verifiesPeer = true
    package var verifiesHostName = true
    /// The name that the server's certificate must have, if it is not the host's.
    package var serverName: String?
    /// Whether the handshake names the server (SNI). A name that is verified is always sent.
    package var sendsServerName = true

    /// The most intermediate CAs between the server's certificate and the root. Only links set it.
    package var depth: UInt8?

    package init() {}
}
