internal import CCrypto
internal import Primitives

/// The secret that the nodes of a cluster share. It never appears in a description or a log.
package struct PeerSecret: Sendable {
    private let key: [UInt8]

    /// - Returns: nil for an empty secret, which would authenticate anybody.
    package init?(_ text: String) {
        guard !text.isEmpty else { return nil }
        key = Array(text.utf8)
    }

    private init(key: [UInt8]) { self.key = key }

    /// Derives a key that only holders of this secret can compute. Different contexts give unrelated keys.
    func derivedKey(for context: Bytes) -> PeerSecret { PeerSecret(key: code(of: context)) }

    /// HMAC-SHA256 (RFC 2104) of `message`, 32 bytes.
    func authenticationCode(of message: Bytes) -> Bytes { Bytes(code(of: message)) }

    /// Whether `code` is the authentication code of `message`; compared in constant time.
    func authenticates(_ message: Bytes, code: Bytes) -> Bool {
        let expected = self.code(of: message)
        guard expected.count == PeerSecret.codeLength, code.count == PeerSecret.codeLength else { return false }
        return code.withUnsafeBytes { CRYPTO_memcmp($0.baseAddress, expected, PeerSecret.codeLength) } == 0
    }

    static let codeLength = 32

    /// Computes the HMAC. If libcrypto lacks SHA-256, the result is empty and authentication always fails.
    private func code(of message: Bytes) -> [UInt8] {
        message.withUnsafeBytes { message in
            [UInt8](unsafeUninitializedCapacity: Int(EVP_MAX_MD_SIZE)) { code, length in
                var written: UInt32 = 0
                let digestPointer = HMAC(
                    EVP_sha256(), key, Int32(key.count), message.bindMemory(to: UInt8.self).baseAddress, message.count,
                    code.baseAddress, &written)
                length = digestPointer == nil ? 0 : Int(written)
            }
        }
    }
}

extension PeerSecret: CustomStringConvertible, CustomReflectable {
    package var description: String { "(secret)" }
    /// Hides the secret from reflection, such as `dump`.
    package var customMirror: Mirror { Mirror(self, children: []) }
}
