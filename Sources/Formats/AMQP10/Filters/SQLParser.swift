/// Parses an SQL filter by recursive descent, with one function for each level of precedence, the lowest first.
struct SQLParser {
    /// The maximum nesting depth of parentheses and `NOT`.
    private static let nestingLimit = 64

    private let tokens: [SQLToken]
    private let dialect: SQLDialect
    /// The current token. It never passes the last one, which is `end`.
    private var index = 0
    private var nesting = 0

    private init(_ tokens: [SQLToken], _ dialect: SQLDialect) {
        self.tokens = tokens
        self.dialect = dialect
    }

    static func parse(_ text: String, as dialect: SQLDialect) throws(InvalidFilter) -> SQLExpression {
        var parser = SQLParser(try SQLLexer.tokens(of: text, in: dialect), dialect)
        let expression = try parser.disjunction()
        guard case .end = parser.next.kind else { throw parser.expected("an operator or the end of the expression") }
        return expression
    }

    private mutating func disjunction() throws(InvalidFilter) -> SQLExpression {
        var result = try conjunction()
        while accept("OR") { result = .or(result, try conjunction()) }
        return result
    }

    private mutating func conjunction() throws(InvalidFilter) -> SQLExpression {
        var result = try negation()
        while accept("AND") { result = .and(result, try negation()) }
        return result
    }

    /// Every recursion of the parser passes through this function.
    private mutating func negation() throws(InvalidFilter) -> SQLExpression {
        guard nesting <= SQLParser.nestingLimit else {
            throw InvalidFilter("the expression has more than \(SQLParser.nestingLimit) levels", at: next.offset)
        }
        nesting += 1
        defer { nesting -= 1 }
        return accept("NOT") ? .not(try negation()) : try predicate()
    }

    private mutating func predicate() throws(InvalidFilter) -> SQLExpression {
        let first = index
        let left = try sum()
        if nextSymbol == "IS" { try refuseQuotedName(from: first) }
        guard let test = try test(of: left, at: tokens[first].offset) else { return left }
        try refuseQuotedName(from: first)
        return test
    }

    /// Other SQL dialects quote names with `"`. Here that makes a string, so the test could select every message.
    private func refuseQuotedName(from first: Int) throws(InvalidFilter) {
        guard dialect == .browsing else { return }
        var name: String?
        for token in tokens[first..<index] {
            if case .field = token.kind { return }
            if name == nil, case .constant(.text(let text)) = token.kind { name = text }
        }
        guard let name else { return }
        throw InvalidFilter(
            "quotes make a string, so write [\(name.prefix(64))] to read a header", at: tokens[first].offset)
    }

    /// Returns nil if no test follows the operand.
    private mutating func test(of left: SQLExpression, at start: Int) throws(InvalidFilter) -> SQLExpression? {
        if let comparison = nextSymbol.flatMap({ SQLExpression.Comparison(rawValue: $0) }) {
            index += 1
            return .comparison(comparison, left, try sum())
        }
        if accept("IS") {
            guard case .field = left else { throw InvalidFilter("IS NULL needs a field before it", at: start) }
            let isNegated = accept("NOT")
            try require("NULL")
            return isNegated ? .not(.isNull(left)) : .isNull(left)
        }
        let isNegated = accept("NOT")
        if accept("BETWEEN") {
            let low = try sum()
            try require("AND")
            return .isBetween(left, low, try sum(), isNegated: isNegated)
        }
        let test: SQLExpression
        if accept("LIKE") {
            test = .isLike(left, try pattern())
        } else if accept("IN") {
            test = .isIn(left, try list())
        } else {
            guard !isNegated else { throw expected("LIKE or IN") }
            return nil
        }
        return isNegated ? .not(test) : test
    }

    private var patternCount: Int {
        var parser = SQLParser(tokens, dialect)
        return tokens.indices.count { index in
            parser.index = index
            return parser.accept("LIKE")
        }
    }

    private mutating func pattern() throws(InvalidFilter) -> LikePattern {
        let start = next.offset
        let text = try string()
        guard accept("ESCAPE") else { return try LikePattern(text, escape: nil, at: start, of: patternCount) }
        let escapeStart = next.offset
        let escape = try string().unicodeScalars
        guard escape.count == 1 else { throw InvalidFilter("ESCAPE needs exactly one character", at: escapeStart) }
        return try LikePattern(text, escape: escape.first, at: start, of: patternCount)
    }

    private mutating func list() throws(InvalidFilter) -> [SQLExpression] {
        try require("(")
        var items = [try sum()]
        while accept(",") { items.append(try sum()) }
        try require(")")
        return items
    }

    private mutating func sum() throws(InvalidFilter) -> SQLExpression {
        var result = try product()
        while let operation = accept(oneOf: [.add, .subtract]) {
            result = .arithmetic(operation, result, try product())
        }
        return result
    }

    private mutating func product() throws(InvalidFilter) -> SQLExpression {
        var result = try signed()
        while let operation = accept(oneOf: [.multiply, .divide, .remainder]) {
            result = .arithmetic(operation, result, try signed())
        }
        return result
    }

    private mutating func signed() throws(InvalidFilter) -> SQLExpression {
        guard let sign = accept(oneOf: [.add, .subtract]) else { return try operand() }
        return .arithmetic(sign, .constant(.integer(0)), try operand())
    }

    private mutating func operand() throws(InvalidFilter) -> SQLExpression {
        if accept("(") {
            let inner = try disjunction()
            try require(")")
            return inner
        }
        if accept("UTC") {
            try require("(")
            try require(")")
            return .currentTime
        }
        let result: SQLExpression
        switch next.kind {
        case .constant(let value): result = .constant(value)
        case .field(let field): result = .field(field)
        case .symbol, .end: throw expected("a field, a constant or '('")
        }
        index += 1
        return result
    }

    private mutating func string() throws(InvalidFilter) -> String {
        guard case .constant(.text(let text)) = next.kind else { throw expected("a string") }
        index += 1
        return text
    }

    private var next: SQLToken { tokens[index] }

    private var nextSymbol: String? { if case .symbol(let symbol) = next.kind { symbol } else { nil } }

    private mutating func accept(_ symbol: String) -> Bool {
        guard nextSymbol == symbol else { return false }
        index += 1
        return true
    }

    private mutating func accept(oneOf operations: [SQLExpression.Arithmetic]) -> SQLExpression.Arithmetic? {
        for operation in operations where accept(operation.rawValue) { return operation }
        return nil
    }

    private mutating func require(_ symbol: String) throws(InvalidFilter) {
        guard accept(symbol) else { throw expected("'\(symbol)'") }
    }

    private func expected(_ what: String) -> InvalidFilter { InvalidFilter("expected \(what)", at: next.offset) }
}
