/// The header of HAProxy's PROXY protocol, version 1 or 2, by which a load balancer names the client that it forwards.
package struct ProxyHeader: Hashable, Sendable {
    /// An IP address and port. Version 1 sends the address as text, which the receiver must still validate.
    package enum Address: Hashable, Sendable {
        case text(String, port: Int)
        /// Four or sixteen bytes.
        case packed([UInt8], port: Int)
    }

    package enum Failure: Error, Hashable, Sendable {
        /// The bytes do not begin with a signature of the protocol.
        case missing
        case malformed
    }

    package var length: Int
    /// Both addresses are nil for the balancer's own connections, such as health checks, and for non-IP clients.
    package var source: Address?
    package var destination: Address?

    private static let textSignature = Array("PROXY ".utf8)
    private static let binarySignature: [UInt8] = [13, 10, 13, 10, 0, 13, 10, 81, 85, 73, 84, 10]
    /// The longest header of version 1, including its CR LF.
    private static let textLimit = 107

    /// Parses the start of a connection. Returns nil if more bytes are needed. A header has at most 65,551 bytes.
    package static func parse(_ bytes: UnsafeRawBufferPointer) throws(Failure) -> ProxyHeader? {
        if bytes.starts(with: textSignature) { return try parseText(bytes) }
        if bytes.starts(with: binarySignature) { return try parseBinary(bytes) }
        guard textSignature.starts(with: bytes) || binarySignature.starts(with: bytes) else { throw .missing }
        return nil
    }

    private static func parseText(_ bytes: UnsafeRawBufferPointer) throws(Failure) -> ProxyHeader? {
        guard let end = bytes.prefix(textLimit).firstIndex(of: 10) else {
            guard bytes.count < textLimit else { throw .malformed }
            return nil
        }
        guard bytes[end - 1] == 13 else { throw .malformed }
        let words = bytes[..<(end - 1)].split(separator: 32, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        if words[1] == "UNKNOWN" { return ProxyHeader(length: end + 1) }
        guard words.count == 6, ["TCP4", "TCP6"].contains(words[1]), let sourcePort = UInt16(words[4]),
            let destinationPort = UInt16(words[5])
        else { throw .malformed }
        return ProxyHeader(
            length: end + 1, source: .text(words[2], port: Int(sourcePort)),
            destination: .text(words[3], port: Int(destinationPort)))
    }

    private static func parseBinary(_ bytes: UnsafeRawBufferPointer) throws(Failure) -> ProxyHeader? {
        func number(at offset: Int) -> Int { Int(bytes[offset]) << 8 | Int(bytes[offset + 1]) }
        guard bytes.count >= 16 else { return nil }
        // The version is 2, and the command is LOCAL or PROXY.
        guard bytes[12] == 0x20 || bytes[12] == 0x21 else { throw .malformed }
        let family = bytes[13] >> 4
        let length = 16 + number(at: 14)
        guard bytes.count >= length else { return nil }
        guard bytes[12] == 0x21, family == 1 || family == 2 else { return ProxyHeader(length: length) }
        let size = family == 1 ? 4 : 16
        let ports = 16 + 2 * size
        guard length >= ports + 4 else { throw .malformed }
        return ProxyHeader(
            length: length, source: .packed(Array(bytes[16..<16 + size]), port: number(at: ports)),
            destination: .packed(Array(bytes[16 + size..<ports]), port: number(at: ports + 2)))
    }
}
