extension String {
    /// Decodes the escapes of RFC 3986. Returns nil for an invalid escape, or if the result is not UTF-8.
    ///
    /// - Parameter isQuery: a plus sign stands for a space.
    package init?(percentEncoded text: some Collection<UInt8>, isQuery: Bool = false) {
        var (rest, bytes) = (text[...], [UInt8]())
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(isQuery && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
                continue
            }
            let digits = [rest.popFirst(), rest.popFirst()].compactMap {
                $0.flatMap { Character(.init($0)).hexDigitValue }
            }
            guard digits.count == 2 else { return nil }
            bytes.append(UInt8(digits[0] << 4 | digits[1]))
        }
        self.init(validating: bytes, as: UTF8.self)
    }

    /// The text with all but the unreserved characters of RFC 3986 escaped.
    package var percentEncoded: String {
        utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            if character.isASCII && (character.isLetter || character.isNumber || "-._~".contains(character)) {
                return String(character)
            }
            return (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}
