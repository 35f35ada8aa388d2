/// A parsed SQL filter or JMS selector. Its token limit bounds the recursion depth of its evaluation.
indirect enum SQLExpression: Sendable {
    enum Comparison: String {
        case equal = "="
        case notEqual = "<>"
        case less = "<"
        case lessOrEqual = "<="
        case greater = ">"
        case greaterOrEqual = ">="
    }

    enum Arithmetic: String {
        case add = "+"
        case subtract = "-"
        case multiply = "*"
        case divide = "/"
        case remainder = "%"
    }

    case constant(FilterValue)
    case field(FilterField)
    case currentTime
    case and(SQLExpression, SQLExpression)
    case or(SQLExpression, SQLExpression)
    case not(SQLExpression)
    case comparison(Comparison, SQLExpression, SQLExpression)
    case arithmetic(Arithmetic, SQLExpression, SQLExpression)
    case isBetween(SQLExpression, SQLExpression, SQLExpression, isNegated: Bool)
    case isIn(SQLExpression, [SQLExpression])
    case isLike(SQLExpression, LikePattern)
    case isNull(SQLExpression)

    /// Evaluates the expression in three-valued logic, where any operand that is not a Boolean counts as unknown.
    func value(in context: inout SQLContext) -> FilterValue {
        func evaluate(_ operand: SQLExpression) -> FilterValue { operand.value(in: &context) }

        /// One operand with the value `decisive` decides the result, even if the other one is unknown.
        func combine(_ first: Bool?, _ right: @autoclosure () -> Bool?, decisive: Bool) -> FilterValue {
            if first == decisive { return .boolean(decisive) }
            let second = right()
            return FilterValue(truth: second == decisive || first != nil ? second : nil)
        }

        func compare(_ comparison: Comparison, _ left: FilterValue, _ right: SQLExpression) -> FilterValue {
            let right = evaluate(right)
            switch context.dialect {
            case .amqp: return comparison.apply(left, right)
            case .browsing: return comparison.applyForBrowsing(left, right)
            case .jms: return context.charge(comparing: left, right) ? comparison.applyForJMS(left, right) : .unknown
            }
        }

        switch self {
        case .constant(let value): return value
        case .field(let field): return context.value(of: field)
        case .currentTime: return context.now.map { .integer(Int128($0)) } ?? .unknown
        case .and(let left, let right): return combine(evaluate(left).truth, evaluate(right).truth, decisive: false)
        case .or(let left, let right): return combine(evaluate(left).truth, evaluate(right).truth, decisive: true)
        case .not(let operand): return FilterValue(truth: evaluate(operand).truth.map { !$0 })
        case .comparison(let comparison, let left, let right): return compare(comparison, evaluate(left), right)
        case .arithmetic(let operation, let left, let right):
            let (a, b) = (evaluate(left), evaluate(right))
            guard context.dialect == .jms, operation == .divide, case .integer(let x) = a, case .integer(let y) = b
            else { return operation.apply(a, b) }
            // As in Java, the quotient of integers is an integer.
            let quotient = x.dividedReportingOverflow(by: y)
            return quotient.overflow ? .unknown : .integer(quotient.partialValue)
        case .isBetween(let operand, let low, let high, let isNegated):
            let value = evaluate(operand)
            return combine(
                compare(isNegated ? .less : .greaterOrEqual, value, low).truth,
                compare(isNegated ? .greater : .lessOrEqual, value, high).truth, decisive: isNegated)
        case .isIn(let operand, let list):
            let value = evaluate(operand)
            guard !value.isUnknown else { return .unknown }
            var isUnknown = false
            for item in list {
                let isEqual = compare(.equal, value, item).truth
                if isEqual == true { return .boolean(true) }
                if isEqual == nil && context.dialect == .browsing { isUnknown = true }
            }
            return context.isExhausted || isUnknown ? .unknown : .boolean(false)
        case .isLike(let operand, let pattern): return FilterValue(truth: context.match(evaluate(operand), pattern))
        case .isNull(let operand):
            let isNull = evaluate(operand).isUnknown
            return isNull && context.isExhausted ? .unknown : .boolean(isNull)
        }
    }
}

extension SQLExpression.Comparison {
    /// Values of different kinds are unequal, and neither is less than the other.
    fileprivate func apply(_ left: FilterValue, _ right: FilterValue) -> FilterValue {
        if left.isUnknown || right.isUnknown { return .unknown }
        switch self {
        case .equal: return .boolean(left.equals(right))
        case .notEqual: return .boolean(!left.equals(right))
        case .less: return .boolean(left.order(right) == -1)
        case .lessOrEqual: return .boolean((left.order(right) ?? 1) <= 0)
        case .greater: return .boolean(left.order(right) == 1)
        case .greaterOrEqual: return .boolean((left.order(right) ?? -1) >= 0)
        }
    }

    /// Headers hold numbers as text or as numbers, depending on the client, so those are compared by value. Any other
    /// comparison of different kinds is unknown, so that a negation selects no message by mistake.
    fileprivate func applyForBrowsing(_ left: FilterValue, _ right: FilterValue) -> FilterValue {
        if left.approximation != nil || right.approximation != nil { return apply(left.asNumber, right.asNumber) }
        return (left.truth == nil) == (right.truth == nil) ? apply(left, right) : .unknown
    }

    /// In JMS, every comparison of different kinds is false, and only numbers have an order.
    fileprivate func applyForJMS(_ left: FilterValue, _ right: FilterValue) -> FilterValue {
        if left.isUnknown || right.isUnknown { return .unknown }
        if left.approximation != nil && right.approximation != nil { return apply(left, right) }
        guard self == .equal || self == .notEqual else { return .boolean(false) }
        if let (a, b) = left.byteCount.flatMap({ a in right.byteCount.map { (a, $0) } }) {
            return a == b ? apply(left, right) : .boolean(self == .notEqual)
        }
        return left.truth != nil && right.truth != nil ? apply(left, right) : .boolean(false)
    }
}

extension SQLExpression.Arithmetic {
    /// Integers stay exact unless they are divided or overflow. A result that is not a finite number is unknown.
    fileprivate func apply(_ left: FilterValue, _ right: FilterValue) -> FilterValue {
        if case .integer(let a) = left, case .integer(let b) = right, let result = exactResult(a, b) {
            return .integer(result)
        }
        guard let a = left.approximation, let b = right.approximation else { return .unknown }
        switch self {
        case .add: return FilterValue(finite: a + b)
        case .subtract: return FilterValue(finite: a - b)
        case .multiply: return FilterValue(finite: a * b)
        case .divide: return FilterValue(finite: a / b)
        case .remainder: return .unknown
        }
    }

    private func exactResult(_ a: Int128, _ b: Int128) -> Int128? {
        let result: (partialValue: Int128, overflow: Bool)
        switch self {
        case .add: result = a.addingReportingOverflow(b)
        case .subtract: result = a.subtractingReportingOverflow(b)
        case .multiply: result = a.multipliedReportingOverflow(by: b)
        case .divide: return nil
        case .remainder: return b == 0 ? nil : b == -1 ? 0 : a % b
        }
        return result.overflow ? nil : result.partialValue
    }
}
