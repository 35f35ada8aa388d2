import CCrypto
import ManagementFormat
import Topology

/// The signature algorithms of RFC 7518 and RFC 8037. `none` is not one of them.
package enum SignatureAlgorithm: String, CaseIterable, Sendable {
    case hs256 = "HS256"
    case hs384 = "HS384"
    case hs512 = "HS512"
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case edDSA = "EdDSA"
    case ed25519 = "Ed25519"
    case ed448 = "Ed448"

    fileprivate static func family(_ prefix: String) -> Set<SignatureAlgorithm> {
        Set(allCases.filter { $0.rawValue.hasPrefix(prefix) })
    }

    fileprivate var digest: OpaquePointer? {
        switch self {
        case .hs256, .rs256, .ps256, .es256: EVP_sha256()
        case .hs384, .rs384, .ps384, .es384: EVP_sha384()
        case .hs512, .rs512, .ps512, .es512: EVP_sha512()
        case .edDSA, .ed25519, .ed448: nil
        }
    }
}

/// A public key or a shared secret that verifies tokens with libcrypto.
///
/// It is `Sendable` because nothing changes the key, and libcrypto lets threads share a key that they only read.
package final class SigningKey: @unchecked Sendable {
    private enum Material {
        case secret([UInt8])
        /// An `EVP_PKEY` that this object owns.
        case publicKey(OpaquePointer)
    }

    private let material: Material
    /// The algorithms that the key's type allows. A public key never allows an HMAC.
    package let algorithms: Set<SignatureAlgorithm>

    /// - Parameter declaredAlgorithm: the only algorithm to allow, if the key names one.
    private init(_ material: Material, declaredAlgorithm: String?) {
        self.material = material
        let algorithmsOfType: Set<SignatureAlgorithm> =
            switch material {
            case .secret(let secret): secret.isEmpty ? [] : SignatureAlgorithm.family("HS")
            case .publicKey(let key): SigningKey.algorithms(of: key)
            }
        algorithms = algorithmsOfType.filter { declaredAlgorithm == nil || $0.rawValue == declaredAlgorithm }
    }

    deinit {
        if case .publicKey(let key) = material { EVP_PKEY_free(key) }
    }

    private static func algorithms(of key: OpaquePointer) -> Set<SignatureAlgorithm> {
        if EVP_PKEY_is_a(key, "RSA") == 1 {
            // RFC 7518, section 3.3.
            guard EVP_PKEY_get_bits(key) >= 2048 else { return [] }
            return SignatureAlgorithm.family("RS").union(SignatureAlgorithm.family("PS"))
        }
        if EVP_PKEY_is_a(key, "ED25519") == 1 { return [.edDSA, .ed25519] }
        if EVP_PKEY_is_a(key, "ED448") == 1 { return [.edDSA, .ed448] }
        var name = [CChar](repeating: 0, count: 64)
        guard EVP_PKEY_is_a(key, "EC") == 1, EVP_PKEY_get_group_name(key, &name, 64, nil) == 1 else { return [] }
        let curves: [Int32: SignatureAlgorithm] = [
            NID_X9_62_prime256v1: .es256, NID_secp384r1: .es384, NID_secp521r1: .es512,
        ]
        return curves[OBJ_sn2nid(name)].map { [$0] } ?? []
    }

    // MARK: Verification

    package func hasSigned(_ token: WebToken) -> Bool {
        // A failure leaves entries in this thread's error queue.
        defer { ERR_clear_error() }
        guard algorithms.contains(token.algorithm) else { return false }
        let text = token.signedPart
        let algorithm = token.algorithm
        switch material {
        case .secret(let secret):
            var code = [UInt8](repeating: 0, count: Int(EVP_MAX_MD_SIZE))
            var count = UInt32(0)
            return HMAC(algorithm.digest, secret, Int32(secret.count), text, text.count, &code, &count) != nil
                && token.signature.count == Int(count) && CRYPTO_memcmp(code, token.signature, Int(count)) == 0
        case .publicKey(let key):
            let isECDSA = algorithm.rawValue.hasPrefix("ES")
            guard let signature = isECDSA ? SigningKey.der(ofECDSA: token.signature, key) : token.signature,
                let context = EVP_MD_CTX_new()
            else { return false }
            defer { EVP_MD_CTX_free(context) }
            var options: OpaquePointer?
            guard EVP_DigestVerifyInit(context, &options, algorithm.digest, nil, key) == 1 else { return false }
            if algorithm.rawValue.hasPrefix("PS") {
                guard EVP_PKEY_CTX_ctrl_str(options, "rsa_padding_mode", "pss") > 0 else { return false }
            }
            return EVP_DigestVerify(context, signature, signature.count, text, text.count) == 1
        }
    }

    /// A token stores an ECDSA signature as the concatenation of r and s, and libcrypto needs it in DER.
    private static func der(ofECDSA signature: [UInt8], _ key: OpaquePointer) -> [UInt8]? {
        let size = (EVP_PKEY_get_bits(key) + 7) / 8
        guard signature.count == 2 * Int(size), let pair = ECDSA_SIG_new() else { return nil }
        defer { ECDSA_SIG_free(pair) }
        let r = BN_bin2bn(signature, size, nil)
        let s = BN_bin2bn(Array(signature[Int(size)...]), size, nil)
        guard ECDSA_SIG_set0(pair, r, s) == 1 else {
            BN_free(r)
            BN_free(s)
            return nil
        }
        var buffer: UnsafeMutablePointer<UInt8>?
        defer { CRYPTO_free(buffer, nil, 0) }
        let count = Int(i2d_ECDSA_SIG(pair, &buffer))
        return count > 0 ? Array(UnsafeBufferPointer(start: buffer, count: count)) : nil
    }

    // MARK: Key formats

    /// Reads a PEM public key, a PEM certificate or a JSON Web Key. Returns nil if no algorithm can use the key.
    package static func read(file content: [UInt8]) -> SigningKey? {
        if let members = JSON.members(ofDocument: content) { return read(webKey: .object(members), allowsSecret: true) }
        return usableKey(publicKey(pem: content).map { .publicKey($0) }, declaredAlgorithm: nil)
    }

    /// Reads the signature keys of a JWK Set (RFC 7517) by their IDs. A key without an ID has the empty one.
    ///
    /// Shared secrets are left out: whoever can download the set could sign tokens with them.
    package static func read(keySet content: [UInt8]) -> [String: [SigningKey]]? {
        guard let keyEntries = JSON.members(ofDocument: content)?["keys"]?.array else { return nil }
        var keys: [String: [SigningKey]] = [:]
        for entry in keyEntries.prefix(1_000) {
            guard let key = read(webKey: entry, allowsSecret: false) else { continue }
            keys[entry["kid"]?.string ?? "", default: []].append(key)
        }
        return keys
    }

    private static func usableKey(_ material: Material?, declaredAlgorithm: String?) -> SigningKey? {
        defer { ERR_clear_error() }
        guard let material else { return nil }
        let key = SigningKey(material, declaredAlgorithm: declaredAlgorithm)
        return key.algorithms.isEmpty ? nil : key
    }

    /// The names that Cloud Foundry's UAA gives to algorithms.
    private static let uaaNames = [
        "HMACSHA256": "HS256", "HMACSHA384": "HS384", "HMACSHA512": "HS512", "SHA256withRSA": "RS256",
        "SHA512withRSA": "RS512",
    ]

    private static func read(webKey key: JSON, allowsSecret: Bool) -> SigningKey? {
        guard (key["use"]?.string ?? "sig") == "sig", key["key_ops"]?.words.contains("verify") ?? true else {
            return nil
        }
        func bytes(_ name: String) -> [UInt8]? {
            key[name]?.string.flatMap { Base64.decodeURLSafe($0.utf8.prefix { $0 != UInt8(ascii: "=") }) }
        }
        var material: Material?
        switch key["kty"]?.string ?? "" {
        case "oct" where allowsSecret: material = bytes("k").map { .secret($0) }
        case "MAC" where allowsSecret: material = key["value"]?.string.map { .secret(Array($0.utf8)) }
        case "RSA":
            guard let modulus = bytes("n"), let exponent = bytes("e") else { return nil }
            // libcrypto takes these numbers in the machine's byte order.
            let numbers = [modulus, exponent].map { 1.littleEndian == 1 ? Array($0.reversed()) : $0 }
            let type = OSSL_PARAM_UNSIGNED_INTEGER
            material = publicKey("RSA", [("n", type, numbers[0]), ("e", type, numbers[1])])
        case "EC":
            guard let curve = key["crv"]?.string, let x = bytes("x"), let y = bytes("y"),
                let size = ["P-256": 32, "P-384": 48, "P-521": 66][curve], max(x.count, y.count) <= size
            else { return nil }
            // An uncompressed point. Some providers leave out the leading zeros of a coordinate.
            var point: [UInt8] = [4]
            for coordinate in [x, y] { point += [UInt8](repeating: 0, count: size - coordinate.count) + coordinate }
            material = publicKey(
                "EC", [("group", OSSL_PARAM_UTF8_STRING, Array(curve.utf8)), ("pub", OSSL_PARAM_OCTET_STRING, point)])
        case "OKP":
            guard let curve = key["crv"]?.string, curve == "Ed25519" || curve == "Ed448", let x = bytes("x") else {
                return nil
            }
            material = publicKey(curve.uppercased(), [("pub", OSSL_PARAM_OCTET_STRING, x)])
        default: return nil
        }
        return usableKey(material, declaredAlgorithm: key["alg"]?.string.map { uaaNames[$0] ?? $0 })
    }

    private static func publicKey(_ type: String, _ fields: [(name: String, type: Int32, value: [UInt8])]) -> Material?
    {
        guard fields.allSatisfy({ (1...2_048).contains($0.value.count) }),
            let context = EVP_PKEY_CTX_new_from_name(nil, type, nil)
        else { return nil }
        defer { EVP_PKEY_CTX_free(context) }
        var copies: [UnsafeMutableBufferPointer<CChar>] = []
        defer { for copy in copies { copy.deallocate() } }
        func terminatedCopy(_ bytes: [UInt8]) -> UnsafeMutablePointer<CChar>? {
            let copy = UnsafeMutableBufferPointer<CChar>.allocate(capacity: bytes.count + 1)
            _ = copy.initialize(from: (bytes + [0]).map { CChar(truncatingIfNeeded: $0) })
            copies.append(copy)
            return copy.baseAddress
        }
        var parameters = [OSSL_PARAM](repeating: OSSL_PARAM_construct_end(), count: fields.count + 1)
        for (index, field) in fields.enumerated() {
            parameters[index].key = UnsafePointer(terminatedCopy(Array(field.name.utf8)))
            parameters[index].data_type = UInt32(field.type)
            parameters[index].data = UnsafeMutableRawPointer(terminatedCopy(field.value))
            parameters[index].data_size = field.value.count
        }
        // EVP_PKEY_PUBLIC_KEY, a macro that Swift does not import.
        let selection: Int32 = 0x86
        var key: OpaquePointer?
        guard EVP_PKEY_fromdata_init(context) == 1, EVP_PKEY_fromdata(context, &key, selection, &parameters) == 1 else {
            return nil
        }
        return key.map { .publicKey($0) }
    }

    /// Reads the first certificate or public key of a PEM file.
    private static func publicKey(pem content: [UInt8]) -> OpaquePointer? {
        // libcrypto reads neither indented lines nor those that end with a lone CR.
        let lines = String(decoding: content, as: UTF8.self).split(whereSeparator: \.isNewline)
        var text = Array(lines.map { $0.drop(while: \.isWhitespace) }.joined(separator: "\n").utf8)
        // Without a password, libcrypto would ask for one on the terminal.
        var password: CChar = 0
        return text.withUnsafeMutableBytes { bytes in
            guard let input = BIO_new_mem_buf(bytes.baseAddress, Int32(clamping: bytes.count)) else { return nil }
            defer { BIO_free(input) }
            guard lines.first(where: { $0.contains("-----BEGIN") })?.contains("CERTIFICATE") == true else {
                return PEM_read_bio_PUBKEY(input, nil, nil, &password)
            }
            guard let certificate = PEM_read_bio_X509(input, nil, nil, &password) else { return nil }
            defer { X509_free(certificate) }
            return X509_get_pubkey(certificate)
        }
    }
}
