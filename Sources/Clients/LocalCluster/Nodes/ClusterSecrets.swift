import CCrypto
import Glibc

/// The secret that the nodes share, and a certificate for all of them. Clients that trust it can use TLS.
struct ClusterSecrets {
    private static let validSeconds = 3_650 * 86_400
    private static let extensions = [
        (NID_subject_key_identifier, "hash"), (NID_authority_key_identifier, "keyid"),
        (NID_basic_constraints, "critical,CA:TRUE"), (NID_subject_alt_name, "DNS:localhost,IP:127.0.0.1"),
    ]

    private let directory: String

    init(_ cluster: Cluster) { directory = cluster.directory }

    var peerSecret: String { directory + "/secret" }
    var certificate: String { directory + "/tls/cluster.pem" }
    var key: String { directory + "/tls/cluster.key" }

    /// Whether the user has replaced the secret that `createIfMissing` generates.
    var hasCustomSecret: Bool {
        Files.text(peerSecret).map { $0.count != 64 || !$0.allSatisfy(\.isHexDigit) } ?? false
    }

    /// Whether all generated files exist. They are written before the first node, and deleted after the last.
    var wereGenerated: Bool { [peerSecret, certificate, key].allSatisfy(Files.exists) && !hasCustomSecret }

    func createIfMissing() throws(LocalFailure) {
        try Files.makeDirectory(directory + "/tls")
        if Files.status(peerSecret)?.st_size ?? 0 == 0 {
            let digits = (0..<64).map { _ in String(UInt8.random(in: 0..<16), radix: 16) }
            try Files.write(digits.joined(), to: peerSecret, mode: 0o600)
        }
        if Files.status(certificate)?.st_size ?? 0 == 0 { try createCertificate() }
    }

    private func createCertificate() throws(LocalFailure) {
        let failure = LocalFailure.failed("libcrypto could not create a certificate")
        var keyPair: OpaquePointer?
        let generator = EVP_PKEY_CTX_new_id(EVP_PKEY_EC, nil)
        let x509 = X509_new()
        defer {
            EVP_PKEY_CTX_free(generator)
            EVP_PKEY_free(keyPair)
            X509_free(x509)
        }
        guard let generator, let x509, EVP_PKEY_keygen_init(generator) == 1,
            EVP_PKEY_CTX_ctrl_str(generator, "ec_paramgen_curve", "prime256v1") == 1,
            EVP_PKEY_keygen(generator, &keyPair) == 1, fillCertificate(x509, key: keyPair),
            X509_sign(x509, keyPair, EVP_sha256()) > 0,
            let keyText = pem({ PEM_write_bio_PrivateKey($0, keyPair, nil, nil, 0, nil, nil) }),
            let certificateText = pem({ PEM_write_bio_X509($0, x509) })
        else { throw failure }
        try Files.write(keyText, to: key, mode: 0o600)
        try Files.write(certificateText, to: certificate)
    }

    private func fillCertificate(_ x509: OpaquePointer, key: OpaquePointer?) -> Bool {
        let name = X509_get_subject_name(x509)
        guard X509_set_version(x509, 2) == 1,
            ASN1_INTEGER_set(X509_get_serialNumber(x509), .random(in: 1 ... .max)) == 1,
            X509_gmtime_adj(X509_getm_notBefore(x509), 0) != nil,
            X509_gmtime_adj(X509_getm_notAfter(x509), ClusterSecrets.validSeconds) != nil,
            X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_FLAG | 1, "localhost", -1, -1, 0) == 1,
            X509_set_issuer_name(x509, name) == 1, X509_set_pubkey(x509, key) == 1
        else { return false }
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, x509, x509, nil, nil, 0)
        return ClusterSecrets.extensions.allSatisfy { identifier, value in
            guard let entry = X509V3_EXT_conf_nid(nil, &context, identifier, value) else { return false }
            defer { X509_EXTENSION_free(entry) }
            return X509_add_ext(x509, entry, -1) == 1
        }
    }

    private func pem(_ write: (OpaquePointer) -> Int32) -> [UInt8]? {
        guard let buffer = BIO_new(BIO_s_mem()) else { return nil }
        defer { BIO_free(buffer) }
        var bytes = [UInt8](repeating: 0, count: 8 << 10)
        let count = write(buffer) == 1 ? BIO_read(buffer, &bytes, Int32(bytes.count)) : 0
        return count > 0 ? Array(bytes[..<Int(count)]) : nil
    }
}
