/// A JMS message selector: an SQL condition on the header fields and properties of a message.
package struct MessageSelector: Sendable {
    /// The step budget for one message. A step is about one byte that `LIKE` examines.
    package static let stepLimit = 1_000_000

    package let text: String
    private let expression: SQLExpression

    package init(_ text: String) throws(InvalidFilter) {
        self.text = text
        expression = try SQLParser.parse(text, as: .jms)
    }

    /// Whether the selector is true for a message; nil if it takes more than `steps` to find out.
    package func matches(_ message: SelectorFields, steps: inout Int) -> Bool? {
        var context = SQLContext(message, steps: steps)
        let truth = expression.value(in: &context).truth
        steps = context.steps
        return truth ?? (context.isExhausted ? nil : false)
    }

    package func matches(_ message: SelectorFields) -> Bool? {
        var steps = MessageSelector.stepLimit
        return matches(message, steps: &steps)
    }
}
