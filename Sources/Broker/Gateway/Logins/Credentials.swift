import AMQP
package import Primitives
import Topology

package enum Credentials: Sendable {
    /// A password, or a token in its place.
    case password(user: String, [UInt8])
    /// The name in a certificate that the TLS handshake has verified.
    case certificate(user: String)

    package var user: String {
        switch self {
        case .password(let user, _), .certificate(let user): user
        }
    }

    /// Whether the password looks like a signed JSON Web Token, which nobody can find by guessing.
    package var isToken: Bool {
        guard case .password(_, let secret) = self else { return false }
        return secret.count >= 64 && secret.starts(with: "ey".utf8) && secret.count { $0 == UInt8(ascii: ".") } == 2
    }

    /// Parses the response of the SASL mechanism PLAIN (RFC 4616): authorization identity, NUL, user, NUL, password.
    package init?(saslPlain response: Bytes) {
        let response = response.toArray()
        guard let first = response.firstIndex(of: 0), let second = response[(first + 1)...].firstIndex(of: 0),
            let user = String(validating: response[(first + 1)..<second], as: UTF8.self)
        else { return nil }
        self = .password(user: user, Array(response[(second + 1)...]))
    }

    /// Parses the response of RabbitMQ's SASL mechanism AMQPLAIN: the fields of a table, without its length.
    package init?(saslAMQPlain response: Bytes) {
        var writer = ByteWriter(capacity: response.count + 4)
        writer.writeBigEndian(UInt32(response.count))
        writer.write(response)
        let table = writer.withUnsafeBytes { buffer -> FieldTable? in
            var reader = ByteReader(buffer)
            return try? reader.readFieldTable()
        }
        guard let user = table?["LOGIN"]?.text else { return nil }
        switch table?["PASSWORD"] {
        case .string(let text)?: self = .password(user: user, Array(text.utf8))
        case .illFormedString(let bytes)?, .bytes(let bytes)?: self = .password(user: user, bytes.toArray())
        default: return nil
        }
    }

    package init?(httpAuthorization header: String) {
        let words = header.split(separator: " ")
        guard words.count == 2, words[0].lowercased() == "basic", let bytes = Base64.decode(String(words[1])),
            let colon = bytes.firstIndex(of: UInt8(ascii: ":")),
            let user = String(validating: bytes[..<colon], as: UTF8.self)
        else { return nil }
        self = .password(user: user, Array(bytes[(colon + 1)...]))
    }
}
