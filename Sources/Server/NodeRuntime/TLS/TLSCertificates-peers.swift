import NIOSSL
package import PeerLink
import Primitives

extension TLSCertificates {
    /// TLS between the nodes: each presents a certificate and verifies the other's.
    ///
    /// Any certificate of the authority is accepted. `PeerHandshake` then proves which node presented it, because its
    /// proofs cover both certificates.
    package var peerEncryption: PeerEncryption {
        PeerEncryption { role in
            let (context, own) = try role == .dialler ? self.makeClientSide() : self.serverSide
            let handler: NIOSSLHandler =
                try role == .dialler
                ? NIOSSLClientHandler(context: context, serverHostname: nil) : NIOSSLServerHandler(context: context)
            return PeerEncryption.Session(handler, presenting: own)
        }
    }
}

extension PeerEncryption.Session {
    init(_ handler: NIOSSLHandler, presenting own: NIOSSLCertificate?) {
        self.init(handler: handler) {
            guard let own, let peer = handler.peerCertificate else { throw NIOSSLError.noCertificateToValidate }
            return PeerHandshake.Certificates(own: Bytes(try own.toDERBytes()), peer: Bytes(try peer.toDERBytes()))
        }
    }
}
