/// Whom a client's certificate names: the subject of an X.509 certificate (RFC 5280, section 4.1).
package struct CertificateSubject: Hashable, Sendable {
    package struct Attribute: Hashable, Sendable {
        /// The object identifier in dots.
        package var type: String
        package var value: String
    }

    /// In the certificate's order; most sets have one attribute.
    package private(set) var sets: [[Attribute]] = []

    /// Reads it out of a certificate; nil when that has another form.
    package init?(certificate der: [UInt8]) {
        var file = DERReader(der[...])
        guard var certificate = file.next(tag: 0x30), var body = certificate.next(tag: 0x30) else { return nil }
        // The version may be left out; serial number, algorithm, issuer and validity follow.
        if body.peek == 0xa0 { _ = body.next() }
        for tag: UInt8 in [0x02, 0x30, 0x30, 0x30] { guard body.next(tag: tag) != nil else { return nil } }
        guard var subject = body.next(tag: 0x30) else { return nil }
        while !subject.isAtEnd {
            guard var set = subject.next(tag: 0x31) else { return nil }
            var attributes: [Attribute] = []
            while !set.isAtEnd {
                guard var pair = set.next(tag: 0x30), let type = pair.next(tag: 0x06), let value = pair.next() else {
                    return nil
                }
                attributes.append(Attribute(type: type.objectIdentifier, value: value.content.text(tag: value.tag)))
            }
            sets.append(attributes)
        }
    }

    /// The common name; several with commas between them. Nil when there is none.
    package var commonName: String? {
        let names = sets.joined().filter { $0.type == "2.5.4.3" }.map(\.value)
        return names.isEmpty ? nil : names.joined(separator: ",")
    }

    /// The whole name as RabbitMQ writes it (RFC 4514): the last set first.
    package var distinguishedName: String {
        sets.reversed().map { set in
            set.map { "\(CertificateSubject.names[$0.type] ?? $0.type)=\(CertificateSubject.escaped($0.value))" }
                .joined(separator: "+")
        }.joined(separator: ",")
    }

    private static let names = [
        "2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
        "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME",
        "2.5.4.43": "INITIALS", "2.5.4.44": "GENERATIONQUALIFIER", "2.5.4.65": "PSEUDONYM",
        "0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
        "1.2.840.113549.1.9.1": "EMAILADDRESS",
    ]

    private static func escaped(_ value: String) -> String {
        let bytes = Array(value.utf8)
        var text = ""
        for (index, byte) in bytes.enumerated() {
            let isEdge =
                (index == 0 && (byte == UInt8(ascii: " ") || byte == UInt8(ascii: "#")))
                || (index == bytes.count - 1 && byte == UInt8(ascii: " "))
            if byte < 32 || byte >= 126 {
                let digits = String(byte, radix: 16, uppercase: true)
                text += "\\" + (digits.count == 1 ? "0" : "") + digits
            } else if isEdge || "\"+,;<>\\".utf8.contains(byte) {
                text += "\\" + String(UnicodeScalar(byte))
            } else {
                text += String(UnicodeScalar(byte))
            }
        }
        return text
    }
}

/// Values one after another in ASN.1's distinguished encoding (X.690), with lengths that are checked.
private struct DERReader {
    private var rest: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

    var isAtEnd: Bool { rest.isEmpty }
    /// The tag that comes next.
    var peek: UInt8? { rest.first }

    mutating func next() -> (tag: UInt8, content: ArraySlice<UInt8>)? {
        guard let tag = rest.popFirst(), let first = rest.popFirst() else { return nil }
        var length = Int(first)
        if first >= 0x80 {
            let octets = Int(first & 0x7f)
            guard (1...4).contains(octets), rest.count >= octets else { return nil }
            length = rest.prefix(octets).reduce(0) { $0 << 8 | Int($1) }
            rest = rest.dropFirst(octets)
        }
        guard length <= rest.count else { return nil }
        defer { rest = rest.dropFirst(length) }
        return (tag, rest.prefix(length))
    }

    /// What a value of this tag holds.
    mutating func next(tag: UInt8) -> DERReader? {
        guard let found = next(), found.tag == tag else { return nil }
        return DERReader(found.content)
    }

    /// The content as an object identifier.
    var objectIdentifier: String {
        var numbers: [UInt64] = []
        var number: UInt64 = 0
        for byte in rest {
            number = number << 7 | UInt64(byte & 0x7f)
            guard byte < 0x80 else { continue }
            if numbers.isEmpty {
                let first = min(number / 40, 2)
                numbers = [first, number - first * 40]
            } else {
                numbers.append(number)
            }
            number = 0
        }
        return numbers.map { "\($0)" }.joined(separator: ".")
    }
}

extension ArraySlice<UInt8> {
    /// The text of a string type: BMPString and UniversalString, TeletexString as Latin-1, all others as UTF-8.
    fileprivate func text(tag: UInt8) -> String {
        func units(_ width: Int) -> [UInt32] {
            stride(from: startIndex, to: endIndex - width + 1, by: width).map { start in
                self[start..<start + width].reduce(0) { $0 << 8 | UInt32($1) }
            }
        }
        switch tag {
        case 0x14: return String(String.UnicodeScalarView(map { UnicodeScalar($0) }))
        case 0x1c: return String(String.UnicodeScalarView(units(4).compactMap { UnicodeScalar($0) }))
        case 0x1e: return String(decoding: units(2).map { UInt16($0) }, as: UTF16.self)
        default: return String(decoding: self, as: UTF8.self)
        }
    }
}
