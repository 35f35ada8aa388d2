/// The tokens of a Swift file. Comments are omitted, and a string literal is a single token.
struct Tokens {
    struct Token {
        var start: Int
        var end: Int
        var line: Int
        /// The index of the next token. For an opening bracket, the index of the token after its closing bracket.
        var next: Int
    }

    private let bytes: [UInt8]
    private(set) var all: [Token] = []

    init(_ text: String) {
        // Trailing zeros let the scanner look ahead without bounds checks.
        bytes = Array(text.utf8) + [0, 0, 0, 0]
        all = bytes.withUnsafeBufferPointer { buffer in
            var scanner = Scanner(bytes: buffer.baseAddress!, end: buffer.count - 4)
            return scanner.tokens()
        }
    }

    /// The text of a token, without the backticks of a name; empty beyond the last.
    subscript(index: Int) -> String {
        guard all.indices.contains(index) else { return "" }
        let (start, end) = (all[index].start, all[index].end)
        let quotes = bytes[start] == Scanner.backtick && end - start > 2 ? 1 : 0
        return String(decoding: bytes[start + quotes..<end - quotes], as: UTF8.self)
    }

    /// The tokens that no bracket encloses.
    var outermost: [Int] { siblings(from: 0, to: all.count) }

    /// The tokens between the bracket at `index` and its matching bracket, excluding those in nested brackets.
    func inside(_ index: Int) -> [Int] { siblings(from: index + 1, to: all[index].next - 1) }

    private func siblings(from start: Int, to end: Int) -> [Int] {
        Array(sequence(first: start) { $0 < end ? all[$0].next : nil }.filter { $0 < end })
    }
}

/// Works on a pointer, as arrays and strings are slow in a build without optimization.
private struct Scanner {
    static let backtick = UInt8(ascii: "`")
    private let lineEnd = UInt8(ascii: "\n")
    private let blank = UInt8(ascii: " ")
    private let slash = UInt8(ascii: "/")
    private let quote = UInt8(ascii: "\"")
    private let hash = UInt8(ascii: "#")
    private let backslash = UInt8(ascii: "\\")
    private let opening = UInt8(ascii: "(")
    private let closing = UInt8(ascii: ")")
    private let minus = UInt8(ascii: "-")
    private let less = UInt8(ascii: "<")
    private let greater = UInt8(ascii: ">")

    private enum Kind: UInt8 { case punctuation, letter, opens, closes }
    private static let kinds: [Kind] = (0...255).map { (byte: UInt8) in
        let character = Character(Unicode.Scalar(byte))
        if byte > 127 || character.isLetter || character.isNumber || "_`$".contains(character) { return .letter }
        return "([{".contains(character) ? .opens : ")]}".contains(character) ? .closes : .punctuation
    }

    private let bytes: UnsafePointer<UInt8>
    private let end: Int
    private var at = 0
    private var line = 1

    init(bytes: UnsafePointer<UInt8>, end: Int) { (self.bytes, self.end) = (bytes, end) }

    mutating func tokens() -> [Tokens.Token] { Scanner.kinds.withUnsafeBufferPointer { tokens(by: $0.baseAddress!) } }

    private mutating func tokens(by kinds: UnsafePointer<Kind>) -> [Tokens.Token] {
        var tokens: [Tokens.Token] = []
        var open: [(index: Int, isGeneric: Bool)] = []
        var wordEnd = -1
        while at < end {
            let (start, byte) = (at, bytes[at])
            if byte == blank || byte == lineEnd {
                step()
                continue
            } else if byte == slash && bytes[at + 1] == slash {
                while at < end && bytes[at] != lineEnd { at += 1 }
                continue
            }
            let index = tokens.count
            switch kinds[Int(byte)] {
            case .letter:
                while case .letter = kinds[Int(bytes[at])] { at += 1 }
                wordEnd = at
            case .opens:
                at += 1
                open.append((index, false))
            case .closes:
                at += 1
                while open.last?.isGeneric == true { open.removeLast() }
                if let openingBracket = open.popLast() { tokens[openingBracket.index].next = index + 1 }
            case .punctuation:
                if skipLiteral() { break }
                at += 1
                // The formatter puts a space before a comparison operator, but not before a generic clause.
                if byte == less && start == wordEnd {
                    open.append((index, true))
                } else if byte == greater && open.last?.isGeneric == true && bytes[start - 1] != minus {
                    tokens[open.removeLast().index].next = index + 1
                }
            }
            tokens.append(Tokens.Token(start: start, end: at, line: line, next: index + 1))
        }
        return tokens
    }

    private mutating func step() {
        if bytes[at] == lineEnd { line += 1 }
        at += 1
    }

    /// Skips a string literal of any kind, or a `#/…/#` regex literal, if one begins here.
    private mutating func skipLiteral() -> Bool {
        var hashes = 0
        while bytes[at + hashes] == hash { hashes += 1 }
        let delimiter = bytes[at + hashes]
        guard delimiter == quote || (delimiter == slash && hashes > 0) else { return false }
        let delimiterCount = has(3, quote, at: at + hashes) && bytes[at + hashes + 3] == lineEnd ? 3 : 1
        at += hashes + delimiterCount
        while at < end && !(has(delimiterCount, delimiter, at: at) && has(hashes, hash, at: at + delimiterCount)) {
            if bytes[at] == backslash && has(hashes, hash, at: at + 1) {
                at += 1 + hashes
                if delimiter == quote && bytes[at] == opening { skipInterpolation() } else { step() }
            } else {
                step()
            }
        }
        at = min(end, at + delimiterCount + hashes)
        return true
    }

    private mutating func skipInterpolation() {
        var depth = 0
        repeat {
            if skipLiteral() { continue }
            if bytes[at] == opening { depth += 1 } else if bytes[at] == closing { depth -= 1 }
            step()
        } while depth > 0 && at < end
    }

    private func has(_ count: Int, _ byte: UInt8, at index: Int) -> Bool {
        var found = 0
        while found < count && bytes[index + found] == byte { found += 1 }
        return found == count
    }
}
