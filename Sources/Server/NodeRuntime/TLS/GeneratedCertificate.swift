import CCrypto
import Gateway
import NIOCore
import NIOSSL
package import PeerLink

extension PeerEncryption {
    /// TLS between nodes that have no certificates. Any certificate is accepted, because `PeerHandshake` then proves
    /// that a node with the cluster's secret has presented it.
    package static func generated(exempting exemption: Exemption) -> PeerEncryption {
        PeerEncryption(exempting: exemption) { role in
            let own = try GeneratedCertificate.ofProcess.get()
            let accept: NIOSSLCustomVerificationCallback = { _, promise in promise.succeed(.certificateVerified) }
            let handler: NIOSSLHandler =
                try role == .dialler
                ? NIOSSLClientHandler(context: own.context, serverHostname: nil, customVerificationCallback: accept)
                : NIOSSLServerHandler(context: own.context, customVerificationCallback: accept)
            return Session(handler, presenting: own.certificate)
        }
    }
}

/// A self-signed certificate, whose key never leaves the process.
private struct GeneratedCertificate {
    /// It is generated on first use, so that a node on loopback pays nothing.
    static let ofProcess = Result { try GeneratedCertificate() }

    let certificate: NIOSSLCertificate
    let context: NIOSSLContext

    private init() throws {
        let (generator, x509) = (EVP_PKEY_CTX_new_id(EVP_PKEY_EC, nil), X509_new())
        var key: OpaquePointer?
        defer {
            EVP_PKEY_CTX_free(generator)
            EVP_PKEY_free(key)
            X509_free(x509)
        }
        guard generator != nil, x509 != nil, EVP_PKEY_keygen_init(generator) == 1,
            EVP_PKEY_CTX_ctrl_str(generator, "ec_paramgen_curve", "P-256") == 1, EVP_PKEY_keygen(generator, &key) == 1,
            X509_gmtime_adj(X509_getm_notBefore(x509), 0) != nil, X509_gmtime_adj(X509_getm_notAfter(x509), 0) != nil,
            X509_set_pubkey(x509, key) == 1, X509_sign(x509, key, EVP_sha256()) > 0
        else { throw ConfigurationError("libcrypto cannot generate a certificate; set cluster.ssl_options") }
        certificate = try NIOSSLCertificate(bytes: Self.encode { i2d_X509(x509, $0) }, format: .der)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(certificate)],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: Self.encode { i2d_PrivateKey(key, $0) }, format: .der)))
        configuration.minimumTLSVersion = .tlsv13
        configuration.certificateVerification = .noHostnameVerification
        configuration.trustRoots = .certificates([])
        // A frozen peer must not delay a node's stop.
        configuration.shutdownTimeout = .milliseconds(200)
        context = try NIOSSLContext(configuration: configuration)
    }

    private static func encode(_ i2d: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: Int(max(i2d(nil), 0))) { buffer, count in
            var next = buffer.baseAddress
            count = Int(max(i2d(&next), 0))
        }
    }
}
