import CCrypto

/// The subject of a client's X.509 certificate (RFC 5280, section 4.1).
package struct CertificateSubject: Hashable, Sendable {
    package struct Attribute: Hashable, Sendable {
        /// The object identifier in dotted notation.
        package var type: String
        package var value: String
    }

    /// The relative distinguished names, in the certificate's order. Most have one attribute.
    package private(set) var sets: [[Attribute]] = []

    /// Reads the subject of a DER-encoded certificate. Returns nil if the certificate is malformed.
    package init?(certificate der: [UInt8]) {
        // A failure leaves entries in this thread's error queue.
        defer { ERR_clear_error() }
        let certificate = der.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return buffer.isEmpty ? nil : d2i_X509(nil, &cursor, buffer.count)
        }
        guard let certificate else { return nil }
        defer { X509_free(certificate) }
        let subject = X509_get_subject_name(certificate)
        var currentSet: Int32?
        for index in 0..<X509_NAME_entry_count(subject) {
            let entry = X509_NAME_get_entry(subject, index)
            guard let type = CertificateSubject.dottedOID(X509_NAME_ENTRY_get_object(entry)),
                let value = CertificateSubject.text(X509_NAME_ENTRY_get_data(entry))
            else { return nil }
            if X509_NAME_ENTRY_set(entry) != currentSet { sets.append([]) }
            currentSet = X509_NAME_ENTRY_set(entry)
            sets[sets.count - 1].append(Attribute(type: type, value: value))
        }
    }

    private static func dottedOID(_ identifier: OpaquePointer?) -> String? {
        let count = OBJ_obj2txt(nil, 0, identifier, 1)
        guard count > 0 else { return nil }
        var text = [CChar](repeating: 0, count: Int(count) + 1)
        OBJ_obj2txt(&text, count + 1, identifier, 1)
        return String(decoding: text.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Converts TeletexString (as Latin-1), BMPString and UniversalString. The content of any other type is read as
    /// UTF-8, which some authorities put into types that are meant for ASCII.
    private static func text(_ value: UnsafePointer<ASN1_STRING>?) -> String? {
        var buffer: UnsafeMutablePointer<UInt8>?
        defer { CRYPTO_free(buffer, nil, 0) }
        let isConverted = [V_ASN1_T61STRING, V_ASN1_BMPSTRING, V_ASN1_UNIVERSALSTRING].contains(ASN1_STRING_type(value))
        let size = Int(isConverted ? ASN1_STRING_to_UTF8(&buffer, value) : i2d_ASN1_PRINTABLE(value, &buffer))
        guard size >= 0 else { return nil }
        var (content, count) = (UnsafePointer(buffer), size)
        if !isConverted {
            // Skips the tag and the length. The highest bit of the result reports an error.
            var (tag, tagClass): (Int32, Int32) = (0, 0)
            guard ASN1_get_object(&content, &count, &tag, &tagClass, size) & 0x80 == 0 else { return nil }
        }
        return String(decoding: UnsafeBufferPointer(start: content, count: count), as: UTF8.self)
    }

    /// The common names, joined with commas; nil if there is none.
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
            let needsEscapeAtEdge =
                (index == 0 && (byte == UInt8(ascii: " ") || byte == UInt8(ascii: "#")))
                || (index == bytes.count - 1 && byte == UInt8(ascii: " "))
            if byte < 32 || byte >= 126 {
                let digits = String(byte, radix: 16, uppercase: true)
                text += "\\" + (digits.count == 1 ? "0" : "") + digits
            } else if needsEscapeAtEdge || "\"+,;<>\\".utf8.contains(byte) {
                text += "\\" + String(UnicodeScalar(byte))
            } else {
                text += String(UnicodeScalar(byte))
            }
        }
        return text
    }
}
