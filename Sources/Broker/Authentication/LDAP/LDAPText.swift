/// Escapes values, and substitutes them for the `${variables}` of a pattern.
package enum LDAPText {
    package typealias Variables = [String: String]

    /// Escapes an attribute value of a distinguished name (RFC 4514, section 2.4).
    package static func escapedForDN(_ value: String) -> String {
        let last = value.utf8.count - 1
        return escaped(value) { index, byte in
            if byte < 0x20 || byte == 0x7F { return "\\" + hexadecimal(byte) }
            let isSpecial = "\"+,;<=>\\#".utf8.contains(byte) || byte == 0x20 && (index == 0 || index == last)
            return isSpecial ? "\\\(Unicode.Scalar(byte))" : nil
        }
    }

    /// Returns the filter that tests an attribute for a value (RFC 4515, section 3).
    package static func filter(_ attribute: String, equals value: String) -> String {
        let value = escaped(value) { _, byte in "\0()*\\".utf8.contains(byte) ? "\\" + hexadecimal(byte) : nil }
        return "(\(attribute)=\(value))"
    }

    /// Fills the pattern of a DN. `${user_dn}` is a DN already, and every other value is escaped.
    package static func dn(_ pattern: String, _ variables: Variables) -> String {
        fill(pattern, variables) { name, value in name == "user_dn" ? value : escapedForDN(value) }
    }

    /// Fills a regular expression, in which each value matches only itself.
    static func expression(_ pattern: String, _ variables: Variables) -> String {
        fill(pattern, variables) { _, value in
            escaped(value) { _, byte in byte.isASCIIAlphanumeric ? nil : "\\x" + hexadecimal(byte) }
        }
    }

    /// Values are not searched for further variables. An unknown variable stays as it is, as in RabbitMQ.
    package static func fill(
        _ pattern: String, _ variables: Variables, escape: (_ name: String, _ value: String) -> String = { $1 }
    ) -> String {
        var rest = Array(pattern.utf8)[...]
        var result = [UInt8]()
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "$"), rest.first == UInt8(ascii: "{"),
                let end = rest.firstIndex(of: UInt8(ascii: "}")),
                case let name = String(decoding: rest[..<end].dropFirst(), as: UTF8.self), let value = variables[name]
            {
                result += escape(name, value).utf8
                rest = rest[(end + 1)...]
            } else {
                result.append(byte)
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// A name of the form `DOMAIN\user` also sets `ad_domain` and `ad_user`.
    package static func variables(user: String) -> Variables {
        let parts = user.utf8.split(separator: UInt8(ascii: "\\")).map { String(decoding: $0, as: UTF8.self) }
        return parts.count == 2 ? ["username": user, "ad_domain": parts[0], "ad_user": parts[1]] : ["username": user]
    }

    /// Whether a text can be an attribute description (RFC 4512, section 2.5), or one with a matching rule.
    static func isAttribute(_ text: String) -> Bool {
        !text.isEmpty && text.utf8.allSatisfy { $0.isASCIIAlphanumeric || "-.;:_".utf8.contains($0) }
    }

    /// Returns a form in which DNs are equal regardless of ASCII case, blanks around separators and style of escapes.
    package static func comparable(dn: String) -> [UInt8] {
        var rest = Array(dn.utf8)[...].drop { $0 == 0x20 }
        var result = [UInt8]()
        while var byte = rest.popFirst() {
            if ",=+".utf8.contains(byte) {
                while result.last == 0x20 { result.removeLast() }
                rest = rest.drop { $0 == 0x20 }
            } else if byte == UInt8(ascii: "\\"), let next = rest.first {
                let code =
                    next.isASCIIAlphanumeric ? UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16) : nil
                (byte, rest) = (code ?? next, rest.dropFirst(code == nil ? 1 : 2))
                if ",=+\\".utf8.contains(byte) { result.append(UInt8(ascii: "\\")) }
            }
            result.append((UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte + 0x20 : byte)
        }
        return result
    }

    private static func escaped(_ value: String, _ replacement: (_ index: Int, UInt8) -> String?) -> String {
        var result: [UInt8] = []
        for (index, byte) in value.utf8.enumerated() {
            if let text = replacement(index, byte) { result += text.utf8 } else { result.append(byte) }
        }
        return String(decoding: result, as: UTF8.self)
    }

    private static func hexadecimal(_ byte: UInt8) -> String { (byte < 16 ? "0" : "") + String(byte, radix: 16) }
}

extension UInt8 {
    var isASCIIAlphanumeric: Bool { (0x30...0x39).contains(self) || (0x61...0x7A).contains(self | 0x20) }
}
