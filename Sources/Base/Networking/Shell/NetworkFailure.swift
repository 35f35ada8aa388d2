import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

#if canImport(Glibc)
    import Glibc
#else
    import Musl
#endif

/// Why an outgoing connection or a request failed. The text never quotes what was sent or received.
package enum NetworkFailure: Error, Hashable, CustomStringConvertible {
    case unresolvedHost
    case connectTimeout
    case system(Int32)
    case untrustedCertificate
    case wrongHostName
    case notTLS
    case tls(reason: String)
    case closed
    case responseTimeout
    case notHTTP
    case responseTooLarge(limit: Int)
    /// Only the error's type is kept, because its description might contain a part of a message.
    case other(type: String)

    package init(_ error: any Error) {
        switch error {
        case let failure as NetworkFailure: self = failure
        case let failure as NIOConnectionError:
            self = failure.connectionErrors.first.map { NetworkFailure($0.error) } ?? .unresolvedHost
        case let failure as IOError: self = .system(failure.errnoCode)
        case let failure as TLSSetupError: self = .tls(reason: failure.description)
        case ChannelError.connectTimeout: self = .connectTimeout
        case is ChannelError, NIOSSLError.uncleanShutdown, HTTPParserError.invalidEOFState: self = .closed
        case is HTTPParserError: self = .notHTTP
        case let failure as NIOSSLExtraError where failure == .failedToValidateHostname: self = .wrongHostName
        case let failure as NIOSSLExtraError
        where failure == .serverHostnameImpossibleToMatch || failure == .invalidSNIHostname:
            self = .tls(reason: "the host name must consist of letters, digits, hyphens and dots")
        case is NIOSSLError, is NIOSSLExtraError, is BoringSSLError: self = NetworkFailure.ofTLSLibrary("\(error)")
        default: self = .other(type: "\(type(of: error))")
        }
    }

    /// Extracts the error's name from the library's text, which also has numbers and source file paths.
    private static func ofTLSLibrary(_ text: String) -> NetworkFailure {
        guard let mark = text.firstRange(of: "OPENSSL_internal:") else {
            return .tls(reason: "the connection ended during the handshake")
        }
        switch text[mark.upperBound...].prefix(while: { $0.isLetter || $0.isNumber || $0 == "_" }) {
        case "CERTIFICATE_VERIFY_FAILED": return .untrustedCertificate
        case "WRONG_VERSION_NUMBER": return .notTLS
        case let name: return .tls(reason: name.lowercased().replacing("_", with: " "))
        }
    }

    package var description: String {
        switch self {
        case .unresolvedHost: "the host name does not resolve"
        case .connectTimeout: "the connection attempt timed out"
        case .system(let code): String(cString: strerror(code)).lowercased()
        case .untrustedCertificate:
            "the server's certificate is not trusted: it has expired or is not signed by a trusted authority"
        case .wrongHostName: "the server's certificate is not valid for its host name"
        case .notTLS: "the server does not use TLS on this port"
        case .tls(let reason): "TLS: \(reason)"
        case .closed: "the server closed the connection"
        case .responseTimeout: "no answer in time"
        case .notHTTP: "the server does not speak HTTP"
        case .responseTooLarge(let limit): "the answer is larger than \(limit) bytes"
        case .other(let type): "the connection failed with \(type)"
        }
    }
}
