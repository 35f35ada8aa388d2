/// The numbers and words in a text body. They identify a resend even if each attempt adds a time, a count or a remark.
struct BodyTerms {
    /// A hash of a term and its route. Its two lowest bits are its kind.
    struct Term: Hashable {
        enum Kind: Int { case number, random, word }

        let bits: Int

        init(_ text: some Sequence<UInt8>, _ kind: Kind, route: Int) {
            bits = text.reduce(route &* 0x9E37_79B9 &+ 1) { ($0 ^ Int($1)) &* 0x100_0000_01B3 } << 2 | kind.rawValue
        }

        var kind: Kind { Kind(rawValue: bits & 3) ?? .word }
    }

    private static let numberLimit = 32
    private static let wordLimit = 24
    /// A random value after one of these words changes with each attempt, so it does not identify the message.
    private static let attemptLabels = ["trace", "span", "nonce", "request", "correlation", "attempt", "sig", "token"]

    private(set) var all: [Term] = []
    private var wordCount = 0

    var hasAllWords: Bool { wordCount <= Self.wordLimit }

    /// Omits timestamps, because they change with each attempt. Nil if the body is not text, or has too many numbers.
    init?(_ text: UnsafeRawBufferPointer, route: Int) {
        var (index, hexEnd, wordEnd) = (0, 0, 0)
        while index < text.count {
            let start = index
            index += 1
            guard text[start] >= 9 else { return nil }
            var randomEnd: Int?
            if start >= hexEnd && text[start].isHex {
                hexEnd = text.end(from: start, while: \.isHex)
                randomEnd = text.endOfRandomValue(from: start, hexEnd: hexEnd)
            }
            if let randomEnd {
                index = randomEnd
                if !text.hasLabel(Self.attemptLabels, before: start) {
                    all.append(Term(text[start..<index], .random, route: route))
                }
            } else if text[start].isDigit {
                let digitsEnd = text.end(from: start, while: \.isDigit)
                let timeEnd = text.endOfTime(from: start, digitsEnd: digitsEnd)
                index = timeEnd ?? digitsEnd
                if timeEnd == nil { all.append(Term(text[start..<index], .number, route: route)) }
            } else if start >= wordEnd && text[start].isLetter && hasAllWords {
                wordEnd = text.end(from: start, while: \.isLetter)
                wordCount += 1
                all.append(Term(text[start..<wordEnd], .word, route: route))
            }
            guard all.count - wordCount <= Self.numberLimit else { return nil }
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Whether the whole text is a UUID, or a long hexadecimal number.
    var isRandomValue: Bool { endOfRandomValue(from: 0, hexEnd: end(from: 0, while: \.isHex)) == count }

    fileprivate func end(from start: Int, while belongs: (UInt8) -> Bool) -> Int {
        self[start...].firstIndex { !belongs($0) } ?? count
    }

    private func has(_ sign: Unicode.Scalar, at index: Int) -> Bool { index < count && self[index] == sign.value }

    fileprivate func endOfRandomValue(from start: Int, hexEnd: Int) -> Int? {
        let isUUID =
            hexEnd - start == 8 && start + 36 <= count && [8, 13, 18, 23].allSatisfy { has("-", at: start + $0) }
        return isUUID ? start + 36 : hexEnd - start >= 20 ? hexEnd : nil
    }

    /// Recognizes an ISO 8601 date with an optional time, and a Unix time in seconds or smaller units.
    fileprivate func endOfTime(from start: Int, digitsEnd: Int) -> Int? {
        let digits = digitsEnd - start
        if digits == 4 && has("-", at: start + 4) && has("-", at: start + 7) {
            guard has(":", at: start + 13) else { return Swift.min(count, start + 10) }
            return end(from: start + 11) { $0.isDigit || ":.+".utf8.contains($0) }
        }
        guard digits >= 10, (digits - 10) % 3 == 0, has("1", at: start) || has("2", at: start) else { return nil }
        return has(".", at: digitsEnd) ? end(from: digitsEnd + 1, while: \.isDigit) : digitsEnd
    }

    fileprivate func hasLabel(_ labels: [String], before index: Int) -> Bool {
        let text = self[Swift.max(0, index - 20)..<index].map { $0 | 0x20 }
        return labels.contains { label in text.indices.contains { text[$0...].starts(with: label.utf8) } }
    }
}

extension UInt8 {
    fileprivate var isDigit: Bool { self &- UInt8(ascii: "0") < 10 }
    fileprivate var isHex: Bool { isDigit || (self | 0x20) &- UInt8(ascii: "a") < 6 }
    fileprivate var isLetter: Bool { self >= 0x80 || (self | 0x20) &- UInt8(ascii: "a") < 26 }
}
