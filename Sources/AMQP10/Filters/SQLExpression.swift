/// A parsed SQL filter. The limit on its tokens bounds its depth, and so the recursion of its evaluation.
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
    case isIn(SQLExpression, [SQLExpression])
    case isLike(SQLExpression, LikePattern)
    case isNull(SQLExpression)

    /// Evaluates the expression in three-valued logic, where any operand that is not a Boolean counts as unknown.
    func value(for message: AMQP10Message, now: Int64?) -> FilterValue {
        func evaluate(_ operand: SQLExpression) -> FilterValue { operand.value(for: message, now: now) }

        /// One operand with the value `decisive` decides the result, even if the other one is unknown.
        func connect(_ left: SQLExpression, _ right: SQLExpression, decisive: Bool) -> FilterValue {
            let first = evaluate(left).truth
            if first == decisive { return .boolean(decisive) }
            let second = evaluate(right).truth
            return FilterValue(truth: second == decisive || first != nil ? second : nil)
        }

        switch self {
        case .constant(let value): return value
        case .field(let field): return FilterValue(field.value(in: message) ?? .null)
        case .currentTime: return now.map { .integer(Int128($0)) } ?? .unknown
        case .and(let left, let right): return connect(left, right, decisive: false)
        case .or(let left, let right): return connect(left, right, decisive: true)
        case .not(let operand): return FilterValue(truth: evaluate(operand).truth.map { !$0 })
        case .comparison(let comparison, let left, let right): return comparison.apply(evaluate(left), evaluate(right))
        case .arithmetic(let operation, let left, let right): return operation.apply(evaluate(left), evaluate(right))
        case .isIn(let operand, let list):
            let value = evaluate(operand)
            return value.isUnknown ? .unknown : .boolean(list.contains { value.equals(evaluate($0)) })
        case .isLike(let operand, let pattern):
            return FilterValue(truth: evaluate(operand).withBytes { pattern.matches($0) })
        case .isNull(let operand): return .boolean(evaluate(operand).isUnknown)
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
}

extension SQLExpression.Arithmetic {
    /// Integers stay exact unless they are divided or overflow. A result that is not a finite number is unknown.
    fileprivate func apply(_ left: FilterValue, _ right: FilterValue) -> FilterValue {
        if case .integer(let a) = left, case .integer(let b) = right, let result = exact(a, b) {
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

    private func exact(_ a: Int128, _ b: Int128) -> Int128? {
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
