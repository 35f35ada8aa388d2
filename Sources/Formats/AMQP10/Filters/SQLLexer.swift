import Primitives

struct SQLToken {
    enum Kind {
        /// A keyword, an operator or a punctuation mark.
        case symbol(String)
        case constant(FilterValue)
        case field(FilterField)
        case end
    }

    var kind: Kind
    /// The number of characters before it.
    var offset: Int
}

/// Splits an SQL filter or a JMS selector into tokens.
struct SQLLexer {
    /// The maximum length of an expression, in Unicode code points.
    private static let lengthLimit = 4_096
    private static let tokenLimit = 200

    private static let keywords: Set = ["AND", "OR", "NOT", "LIKE", "ESCAPE", "IN", "IS", "NULL", "UTC"]
    /// Words that cannot name a property, in any mix of cases. The specification defines more than is implemented.
    private static let reservedWords = keywords.union([
        "TRUE", "FALSE", "EXISTS", "NAN", "INF", "LOWER", "UPPER", "LEFT", "RIGHT", "SUBSTRING", "DATE",
    ])
    /// The keywords of a JMS selector, which are case-insensitive.
    private static let jmsKeywords: Set = ["AND", "OR", "NOT", "BETWEEN", "LIKE", "ESCAPE", "IN", "IS", "NULL"]
    /// Two-character operators come first, so that the longest match wins.
    private static let operators = ["<>", "!=", "<=", ">=", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", ","]

    private let scalars: [Unicode.Scalar]
    private let dialect: SQLDialect
    private var offset = 0
    /// Where the current token begins.
    private var start = 0

    private init(_ scalars: [Unicode.Scalar], in dialect: SQLDialect) {
        self.scalars = scalars
        self.dialect = dialect
    }

    /// The last token is always `end`.
    static func tokens(of text: String, in dialect: SQLDialect) throws(InvalidFilter) -> [SQLToken] {
        var lexer = SQLLexer(Array(text.unicodeScalars.prefix(lengthLimit + 1)), in: dialect)
        guard lexer.scalars.count <= lengthLimit else {
            throw InvalidFilter("the expression is longer than \(lengthLimit) characters", at: lengthLimit)
        }
        var tokens: [SQLToken] = []
        while true {
            lexer.skip { " \t\n\r\u{C}".unicodeScalars.contains($0) }
            lexer.start = lexer.offset
            guard let first = lexer.peek() else { return tokens + [SQLToken(kind: .end, offset: lexer.start)] }
            guard tokens.count < tokenLimit else {
                throw lexer.failure("the expression has more than \(tokenLimit) tokens")
            }
            let kind = try dialect == .jms ? lexer.jmsToken(beginningWith: first) : lexer.token(beginningWith: first)
            tokens.append(SQLToken(kind: kind, offset: lexer.start))
        }
    }

    private mutating func token(beginningWith first: Unicode.Scalar) throws(InvalidFilter) -> SQLToken.Kind {
        if first == "'" || first == "\"" { return .constant(.text(try delimited(by: first, and: first))) }
        if first == "[" {
            let name = try delimited(by: "[", and: "]")
            guard !name.unicodeScalars.contains(where: \.isControl) else {
                throw failure("the name has a control character")
            }
            return .field(.applicationProperty(name))
        }
        if accept("0x") { return .constant(try binary()) }
        if first.isDigit { return .constant(try number()) }
        if first.isLetter { return try word() }
        return try symbol(beginningWith: first)
    }

    private mutating func symbol(beginningWith first: Unicode.Scalar) throws(InvalidFilter) -> SQLToken.Kind {
        for symbol in SQLLexer.operators where accept(symbol) { return .symbol(symbol == "!=" ? "<>" : symbol) }
        throw failure(first.isControl ? "unexpected control character" : "unexpected character '\(first)'")
    }

    /// Reads a string or a name in brackets. Within it, a doubled delimiter stands for a single one.
    private mutating func delimited(by open: Unicode.Scalar, and close: Unicode.Scalar) throws(InvalidFilter) -> String
    {
        var content = String.UnicodeScalarView()
        offset += 1
        while let scalar = peek() {
            offset += 1
            if scalar == open || scalar == close {
                guard peek() == scalar else {
                    if scalar == close { return String(content) }
                    throw InvalidFilter("a \(open) within a name must be doubled", at: offset - 1)
                }
                offset += 1
            }
            content.append(scalar)
        }
        throw failure("the closing \(close) is missing")
    }

    private mutating func binary() throws(InvalidFilter) -> FilterValue {
        var digits: [UInt8] = []
        while let digit = peek().flatMap({ UInt8(String($0), radix: 16) }) {
            digits.append(digit)
            offset += 1
        }
        guard !digits.isEmpty, digits.count.isMultiple(of: 2) else {
            throw failure("a binary constant needs pairs of hexadecimal digits")
        }
        let bytes: [UInt8] = stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
        return .binary(Bytes(bytes))
    }

    private mutating func number() throws(InvalidFilter) -> FilterValue {
        skip(\.isDigit)
        guard accept(".") else {
            guard let number = Int128(text(from: start)) else { throw failure("the number is too large") }
            return .integer(number)
        }
        guard skip(\.isDigit) else { throw failure("the decimal point needs digits after it") }
        if accept("E+") || accept("E-") || accept("E") {
            guard skip(\.isDigit) else { throw failure("the exponent needs digits") }
        }
        guard let number = Double(text(from: start)), number.isFinite else { throw failure("the number is too large") }
        return .real(number)
    }

    /// Reads a keyword, the name of an application property, or `section.name`.
    private mutating func word() throws(InvalidFilter) -> SQLToken.Kind {
        // With its hyphen, `application-properties.to` is refused instead of being read as a subtraction.
        skip { $0.isLetter || $0 == "_" || $0 == "-" }
        let section = text(from: start)
        if accept("."), peek()?.isLetter == true {
            let nameStart = offset
            skip(\.isPartOfName)
            guard let field = FilterField(section: section, name: text(from: nameStart), in: dialect) else {
                throw failure("a filter cannot read the field \(text(from: start).quotedExcerpt)")
            }
            return .field(field)
        }
        offset = start
        skip(\.isPartOfName)
        let word = text(from: start)
        if word == "TRUE" || word == "FALSE" { return .constant(.boolean(word == "TRUE")) }
        if SQLLexer.keywords.contains(word) { return .symbol(word) }
        guard !SQLLexer.reservedWords.contains(word.uppercased()) else {
            throw failure("'\(word)' is reserved; write keywords in upper case, and such a name as [\(word)]")
        }
        return .field(.applicationProperty(word))
    }

    // MARK: JMS

    private mutating func jmsToken(beginningWith first: Unicode.Scalar) throws(InvalidFilter) -> SQLToken.Kind {
        if first == "'" { return .constant(.text(try delimited(by: first, and: first))) }
        // Qpid JMS allows any name in double quotes.
        if first == "\"" { return try jmsField(try delimited(by: first, and: first)) }
        if first.isDigit || first == "." { return .constant(try javaNumber()) }
        guard first.isPartOfJavaName else { return try symbol(beginningWith: first) }
        skip(\.isPartOfJavaName)
        let word = text(from: start)
        let keyword = word.utf8.allSatisfy { $0 < 0x80 } ? word.uppercased() : word
        if keyword == "TRUE" || keyword == "FALSE" { return .constant(.boolean(keyword == "TRUE")) }
        return SQLLexer.jmsKeywords.contains(keyword) ? .symbol(keyword) : try jmsField(word)
    }

    private func jmsField(_ name: String) throws(InvalidFilter) -> SQLToken.Kind {
        guard !JMSHeader.unselectable.contains(name) else { throw failure("a selector cannot read \(name)") }
        return .field(JMSHeader(rawValue: name).map { .jms($0) } ?? .applicationProperty(name))
    }

    /// Reads a literal such as `57`, `0x1F`, `017`, `5L`, `7.`, `.5`, `7E3` or `1.5f`.
    private mutating func javaNumber() throws(InvalidFilter) -> FilterValue {
        let isHexadecimal = accept("0x") || accept("0X")
        skip { $0.isPartOfName || $0 == "." }
        if !isHexadecimal, "eE".unicodeScalars.contains(scalars[offset - 1]), accept("+") || accept("-") {
            skip(\.isPartOfName)
        }
        var literal = text(from: start).lowercased()[...]
        let isReal = !isHexadecimal && literal.contains { ".efd".contains($0) }
        let suffix = literal.last.flatMap { (isReal ? "fd" : "l").contains($0) ? literal.removeLast() : nil }
        if isReal, let number = suffix == "f" ? Float(literal).map({ Double($0) }) : Double(literal), number.isFinite {
            return .real(number)
        }
        let radix = isHexadecimal ? 16 : literal.hasPrefix("0") ? 8 : 10
        guard !isReal, let number = UInt64(literal.dropFirst(isHexadecimal ? 2 : 0), radix: radix) else {
            throw failure("\(text(from: start).quotedExcerpt) is not a valid number")
        }
        return .integer(Int128(number))
    }

    // MARK: Characters

    private func peek() -> Unicode.Scalar? { offset < scalars.count ? scalars[offset] : nil }

    private mutating func accept(_ expected: String) -> Bool {
        guard scalars[offset...].starts(with: expected.unicodeScalars) else { return false }
        offset += expected.unicodeScalars.count
        return true
    }

    @discardableResult
    private mutating func skip(_ isSkipped: (Unicode.Scalar) -> Bool) -> Bool {
        let before = offset
        while let scalar = peek(), isSkipped(scalar) { offset += 1 }
        return offset > before
    }

    private func text(from first: Int) -> String { String(String.UnicodeScalarView(scalars[first..<offset])) }

    private func failure(_ text: String) -> InvalidFilter { InvalidFilter(text, at: start) }
}

extension Unicode.Scalar {
    var isControl: Bool { value < 0x20 || value == 0x7F }
    fileprivate var isDigit: Bool { self >= "0" && self <= "9" }
    fileprivate var isLetter: Bool { isASCII && properties.isAlphabetic }
    fileprivate var isPartOfJavaName: Bool {
        isPartOfName || properties.isXIDContinue || properties.generalCategory == .currencySymbol
    }
    fileprivate var isPartOfName: Bool { isLetter || isDigit || self == "_" }
}
