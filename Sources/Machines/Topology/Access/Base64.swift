import CCrypto

/// Base64 with padding (RFC 4648, section 4).
package enum Base64 {
    package static func encode(_ bytes: [UInt8]) -> String {
        // libcrypto appends a terminating zero.
        var text = [UInt8](repeating: 0, count: (bytes.count + 2) / 3 * 4 + 1)
        let count = EVP_EncodeBlock(&text, bytes, Int32(bytes.count))
        return String(decoding: text[..<Int(count)], as: UTF8.self)
    }

    /// Returns nil unless `text` is exactly what `encode` writes for some bytes.
    package static func decode(_ text: String) -> [UInt8]? {
        let digits = Array(text.utf8)
        guard digits.count % 4 == 0, let length = Int32(exactly: digits.count) else { return nil }
        var bytes = [UInt8](repeating: 0, count: digits.count / 4 * 3)
        guard EVP_DecodeBlock(&bytes, digits, length) >= 0 else { return nil }
        bytes.removeLast(digits.suffix(2).count { $0 == UInt8(ascii: "=") })
        // libcrypto tolerates white space, misplaced padding and bits that are set beyond the last byte.
        return encode(bytes).utf8.elementsEqual(digits) ? bytes : nil
    }

    /// Encodes in the URL-safe alphabet without padding (RFC 7515, section 2).
    package static func encodeURLSafe(_ bytes: [UInt8]) -> String {
        String(encode(bytes).prefix { $0 != "=" }.map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 })
    }

    /// Decodes the URL-safe alphabet without padding (RFC 7515, section 2).
    package static func decodeURLSafe(_ text: some Sequence<UInt8>) -> [UInt8]? {
        var digits: [UInt8] = []
        for byte in text {
            switch Unicode.Scalar(byte) {
            case "-": digits.append(UInt8(ascii: "+"))
            case "_": digits.append(UInt8(ascii: "/"))
            case "+", "/", "=": return nil
            default: digits.append(byte)
            }
        }
        while !digits.count.isMultiple(of: 4) { digits.append(UInt8(ascii: "=")) }
        return decode(String(decoding: digits, as: UTF8.self))
    }
}
