internal import CCrypto

/// The password hashing algorithms, with RabbitMQ's names.
package enum PasswordAlgorithm: String, Hashable, Sendable, CaseIterable {
    /// The algorithm for new passwords.
    case sha256 = "rabbit_password_hashing_sha256"
    /// An alternative in RabbitMQ's configuration.
    case sha512 = "rabbit_password_hashing_sha512"
    /// Used by RabbitMQ up to 3.5.
    case md5 = "rabbit_password_hashing_md5"

    var digestLength: Int {
        switch self {
        case .sha256: 32
        case .sha512: 64
        case .md5: 16
        }
    }

    /// libcrypto's reason for refusing the algorithm; nil if it works.
    package var failure: String? {
        guard digest([]).isEmpty else { return nil }
        var text = [CChar](repeating: 0, count: 256)
        ERR_error_string_n(ERR_get_error(), &text, text.count)
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    /// Empty if libcrypto refuses the algorithm, as it refuses MD5 under FIPS 140.
    func digest(_ bytes: [UInt8]) -> [UInt8] {
        let algorithm =
            switch self {
            case .sha256: EVP_sha256()
            case .sha512: EVP_sha512()
            case .md5: EVP_md5()
            }
        return [UInt8](unsafeUninitializedCapacity: Int(EVP_MAX_MD_SIZE)) { digest, length in
            var writtenLength: UInt32 = 0
            let didSucceed = EVP_Digest(bytes, bytes.count, digest.baseAddress, &writtenLength, algorithm, nil) == 1
            length = didSucceed ? Int(writtenLength) : 0
        }
    }
}

/// A password hash in RabbitMQ's format, so that definitions are portable between the brokers: base64(salt ‖
/// digest(salt ‖ password)) with a four-byte salt.
package struct PasswordHash: Hashable, Sendable {
    static let saltLength = 4
    static let lengthLimit = saltLength + 64

    /// The salt and the digest. Their length identifies the algorithm.
    package let bytes: [UInt8]
    package let algorithm: PasswordAlgorithm

    /// Hashes `password` with SHA-256. The caller supplies the salt, because this module is deterministic.
    package init(password: String, salt: UInt32) {
        let prefix = [
            UInt8(truncatingIfNeeded: salt >> 24), UInt8(truncatingIfNeeded: salt >> 16),
            UInt8(truncatingIfNeeded: salt >> 8), UInt8(truncatingIfNeeded: salt),
        ]
        algorithm = .sha256
        bytes = prefix + algorithm.digest(prefix + Array(password.utf8))
    }

    /// Parses a salt followed by a digest; nil if the length matches no algorithm.
    package init?(bytes: [UInt8]) {
        let length = bytes.count - PasswordHash.saltLength
        guard let algorithm = PasswordAlgorithm.allCases.first(where: { $0.digestLength == length }) else { return nil }
        self.bytes = bytes
        self.algorithm = algorithm
    }

    /// Takes the text of RabbitMQ's definitions; nil when it is not base64 of a salt and a digest.
    package init?(base64: String) {
        guard let bytes = Base64.decode(base64) else { return nil }
        self.init(bytes: bytes)
    }

    /// The hash as it appears in RabbitMQ's definitions.
    package var base64: String { Base64.encode(bytes) }

    /// Whether `password` has this hash. The time does not depend on where the digests differ.
    package func verify(_ password: [UInt8]) -> Bool {
        let candidate = algorithm.digest(bytes.prefix(PasswordHash.saltLength) + password)
        guard candidate.count == algorithm.digestLength else { return false }
        var difference: UInt8 = 0
        for (one, other) in zip(candidate, bytes.dropFirst(PasswordHash.saltLength)) { difference |= one ^ other }
        return difference == 0
    }

    package func verify(_ password: String) -> Bool { verify(Array(password.utf8)) }
}
