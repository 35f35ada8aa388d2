import NIOSSL
package import PeerLink

extension TLSCertificates {
    /// TLS between the nodes: both show a certificate, and both verify the other's.
    package var peerEncryption: PeerEncryption {
        PeerEncryption { role in
            switch role {
            // Any node's certificate will do: which node it is, the peers' handshake tells and proves.
            case .dialler: try NIOSSLClientHandler(context: self.makeClientContext(), serverHostname: nil)
            case .acceptor: NIOSSLServerHandler(context: self.context)
            }
        }
    }
}
