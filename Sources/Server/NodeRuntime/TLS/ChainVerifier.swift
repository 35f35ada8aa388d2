import CCrypto
import Gateway
import NIOSSL
import Networking
import Primitives

/// Verifies a peer's chain against the CAs. NIOSSL cannot limit a chain's depth, and it skips its own verification
/// when a trust store supplies a callback.
///
/// The store never changes after `init`, and libcrypto allows concurrent verifications with one store.
final class ChainVerifier: @unchecked Sendable {
    private let store = X509_STORE_new()
    private let purpose: String

    /// For clients' chains. Returns nil if NIOSSL's verification is sufficient.
    convenience init?(authorities: [NIOSSLCertificate], options: TLSOptions) {
        guard options.trustStore != nil || (options.verifiesPeer && options.depth != nil) else { return nil }
        self.init(authorities, depth: options.depth, purpose: "ssl_client")
    }

    /// The same for the chain of a link's server.
    convenience init?(options: ClientTLSOptions) throws {
        guard options.verifiesPeer, let depth = options.depth else { return nil }
        let file = try options.authorityFile.map { try PEMFile($0, label: "cacertfile", source: .remote) }
        self.init(try file?.certificates() ?? [], depth: depth, purpose: "ssl_server")
        if file == nil, let store { X509_STORE_set_default_paths(store) }
    }

    private init(_ authorities: [NIOSSLCertificate], depth: UInt8?, purpose: String) {
        self.purpose = purpose
        guard let store else { return }
        if let depth { X509_STORE_set_depth(store, Int32(depth)) }
        for authority in authorities.compactMap(ChainVerifier.parse) {
            X509_STORE_add_cert(store, authority)
            X509_free(authority)
        }
    }

    deinit { X509_STORE_free(store) }

    /// - Parameter chain: the certificates that the peer has presented, its own first.
    func accepts(_ chain: [NIOSSLCertificate]) -> Bool {
        let parsed = chain.compactMap(ChainVerifier.parse)
        let context = X509_STORE_CTX_new()
        let untrusted = OPENSSL_sk_new_null()
        defer {
            X509_STORE_CTX_free(context)
            OPENSSL_sk_free(untrusted)
            for certificate in parsed { X509_free(certificate) }
            ERR_clear_error()
        }
        guard let store, let context, let untrusted, let leaf = parsed.first, parsed.count == chain.count else {
            return false
        }
        for certificate in parsed.dropFirst() { OPENSSL_sk_push(untrusted, UnsafeRawPointer(certificate)) }
        return X509_STORE_CTX_init(context, store, leaf, untrusted) == 1
            && X509_STORE_CTX_set_default(context, purpose) == 1 && X509_verify_cert(context) == 1
    }

    private static func parse(_ certificate: NIOSSLCertificate) -> OpaquePointer? {
        guard let bytes = try? certificate.toDERBytes() else { return nil }
        return bytes.withUnsafeBufferPointer { buffer in
            var next = buffer.baseAddress
            return d2i_X509(nil, &next, buffer.count)
        }
    }
}
