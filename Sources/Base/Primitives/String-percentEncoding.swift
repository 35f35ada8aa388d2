extension Collection<UInt8> {
    /// Decodes the escapes of RFC 3986.
    ///
    /// - Parameter isLenient: keeps a `%` that two hexadecimal digits do not follow. Otherwise the result is nil.
    package func percentDecoded(isLenient: Bool = false) -> [UInt8]? {
        var rest = self[...]
        var bytes: [UInt8] = []
        while var byte = rest.popFirst() {
            if byte == UInt8(ascii: "%") {
                let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
                if digits.count == 2 {
                    byte = UInt8(digits[0] << 4 | digits[1])
                    rest.removeFirst(2)
                } else if !isLenient {
                    return nil
                }
            }
            bytes.append(byte)
        }
        return bytes
    }

    /// The bytes as text, with all but the unreserved characters of RFC 3986 escaped.
    package var percentEncoded: String {
        var encoded: [UInt8] = []
        for byte in self {
            switch Unicode.Scalar(byte) {
            case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~": encoded.append(byte)
            default: encoded += ((byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)).utf8
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }
}

extension String {
    /// Returns nil for an invalid escape, or if the result is not UTF-8.
    ///
    /// - Parameter isQuery: a plus sign stands for a space.
    package init?(percentEncoded text: some Collection<UInt8>, isQuery: Bool = false) {
        let spaced = text.map { isQuery && $0 == UInt8(ascii: "+") ? UInt8(ascii: " ") : $0 }
        guard let bytes = spaced.percentDecoded() else { return nil }
        self.init(validating: bytes, as: UTF8.self)
    }

    package var percentEncoded: String { utf8.percentEncoded }
}
