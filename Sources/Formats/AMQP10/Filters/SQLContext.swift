/// The languages that share the parser and the evaluator.
enum SQLDialect {
    /// OASIS AMQP Filter Expressions 1.0.
    case amqp
    /// The same, with the fields of `StoredField`.
    case browsing
    /// The message selectors of Jakarta Messaging.
    case jms
}

/// The message and the state of one evaluation of an `SQLExpression`.
struct SQLContext {
    private enum Message {
        case decoded(AMQP10Message)
        case jms(SelectorFields)
        case stored((FilterField) -> AMQP10Value?)
    }

    private let message: Message
    let dialect: SQLDialect
    let now: Int64?
    /// The selector's remaining step budget. Once it is exhausted, any operation that needs steps yields unknown.
    private(set) var steps = Int.max

    init(_ message: AMQP10Message, now: Int64?) {
        self.message = .decoded(message)
        dialect = .amqp
        self.now = now
    }

    init(_ fields: SelectorFields, steps: Int) {
        message = .jms(fields)
        dialect = .jms
        now = nil
        self.steps = steps
    }

    init(reading read: @escaping (FilterField) -> AMQP10Value?, now: Int64) {
        message = .stored(read)
        dialect = .browsing
        self.now = now
    }

    var isExhausted: Bool { steps <= 0 }

    mutating func value(of field: FilterField) -> FilterValue {
        switch message {
        case .decoded(let message): FilterValue(field.value(in: message) ?? .null)
        case .stored(let read): FilterValue(read(field) ?? .null)
        case .jms(let fields): fields.value(of: field, steps: &steps)
        }
    }

    /// Returns whether there are enough steps to compare two values for equality.
    mutating func charge(comparing left: FilterValue, _ right: FilterValue) -> Bool {
        guard let count = left.byteCount, count >= 64, count == right.byteCount else { return true }
        steps = max(0, steps - count / 16)
        return !isExhausted
    }

    /// Evaluates `LIKE`. In JMS, a value that is not a string does not match.
    mutating func match(_ value: FilterValue, _ pattern: LikePattern) -> Bool? {
        guard dialect == .jms else { return value.withBytes { pattern.matches($0) } }
        guard value.byteCount != nil else { return value.isUnknown ? nil : false }
        return value.withBytes { pattern.matches($0, steps: &steps) }
    }
}
