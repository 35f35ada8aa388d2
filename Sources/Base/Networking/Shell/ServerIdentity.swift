import NIOCore
import NIOSSL

/// The name or the address for which a server's certificate must be valid.
///
/// NIOSSL also accepts a certificate for the address that a name resolved to, which a forged DNS answer controls. This
/// check runs after the library's, and rejects such a match.
enum ServerIdentity: Sendable {
    case name(String)
    case address(SocketAddress)

    init(_ text: String) {
        self = (try? SocketAddress(ipAddress: text, port: 0)).map { .address($0) } ?? .name(text)
    }

    /// Nil for an address, which TLS does not allow as a server name.
    var hostName: String? { if case .name(let name) = self { name } else { nil } }

    /// - Parameter certificate: one that the library has accepted.
    func isConfirmed(by certificate: NIOSSLCertificate) -> Bool {
        let entries = certificate._subjectAlternativeNames()
        let addresses = entries.filter { $0.nameType == .ipAddress }
        switch self {
        case .address(let expected):
            return addresses.contains {
                (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: $0.contents), port: 0)) == expected
            }
        case .name(let expected):
            // Without an address in the certificate, the library can only have matched the name.
            if addresses.isEmpty { return true }
            return entries.contains {
                $0.nameType == .dnsName && ServerIdentity.matches(expected, pattern: Array($0.contents))
            }
        }
    }

    /// A wildcard is allowed only in the first label, and matches no dot (RFC 6125, section 6.4.3).
    private static func matches(_ name: String, pattern: [UInt8]) -> Bool {
        guard pattern.allSatisfy({ $0 < 128 }) else { return false }
        let nameLabels = labels(of: name)
        let patternLabels = labels(of: String(decoding: pattern, as: UTF8.self))
        if nameLabels == patternLabels { return true }
        guard nameLabels.count > 1, nameLabels.dropFirst() == patternLabels.dropFirst() else { return false }
        let wildcardParts = patternLabels[0].split(separator: "*", omittingEmptySubsequences: false)
        return wildcardParts.count == 2 && nameLabels[0].count >= patternLabels[0].count
            && nameLabels[0].hasPrefix(wildcardParts[0])
            && nameLabels[0].hasSuffix(wildcardParts[1])
    }

    private static func labels(of name: String) -> [Substring] {
        name.lowercased().dropLast(name.hasSuffix(".") ? 1 : 0).split(separator: ".", omittingEmptySubsequences: false)
    }
}
