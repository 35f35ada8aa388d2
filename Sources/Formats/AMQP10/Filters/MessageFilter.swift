/// The reason why a filter is refused, as a text for the client.
package struct InvalidFilter: Error, Equatable {
    package let text: String

    init(_ text: String) { self.text = text }

    /// - Parameter offset: the number of characters of the SQL expression that precede the fault.
    init(_ text: String, at offset: Int) { self.text = "invalid SQL filter at position \(offset + 1): \(text)" }
}

/// The property filters and the SQL filter of a link that reads a stream (OASIS AMQP Filter Expressions 1.0).
///
/// A message has to match all of them. There is at most one filter of each type, which bounds the work per message.
package struct MessageFilter: Sendable {
    private enum Kind: UInt64, CaseIterable {
        case sql = 0x120
        case properties = 0x173
        case applicationProperties = 0x174

        var symbol: String {
            switch self {
            case .sql: "amqp:sql-filter"
            case .properties: "amqp:properties-filter"
            case .applicationProperties: "amqp:application-properties-filter"
            }
        }

        init?(descriptor: AMQP10Value) {
            let kind = Kind.allCases.first { descriptor == .ulong($0.rawValue) || descriptor.text == $0.symbol }
            guard let kind else { return nil }
            self = kind
        }
    }

    /// The maximum number of entries in the map of a property filter.
    private static let entryLimit = 16

    private var kinds: [Kind] = []
    private var conditions: [PropertyCondition] = []
    private var expression: SQLExpression?
    private var expressionLength = 0

    package init() {}

    /// Whether every message matches, so that none needs to be decoded.
    package var isEmpty: Bool { conditions.isEmpty && expression == nil }

    /// Adds one value of a source's filter map. An invalid filter changes nothing.
    /// - Returns: false if the value is not a filter of an implemented type.
    package mutating func add(_ described: AMQP10Value) throws(InvalidFilter) -> Bool {
        guard case .described(let descriptor, let value) = described, let kind = Kind(descriptor: descriptor) else {
            return false
        }
        guard !kinds.contains(kind) else { throw InvalidFilter("a link can have only one \(kind.symbol)") }
        if kind == .sql {
            guard let text = value.text else { throw InvalidFilter("\(kind.symbol) must be a string") }
            expression = try SQLParser.parse(text, as: .amqp)
            expressionLength = text.utf8.count
        } else {
            conditions += try MessageFilter.conditions(in: value, of: kind)
        }
        kinds.append(kind)
        return true
    }

    /// An estimate of the worst-case work that `matches` does, in units of one copied byte.
    package func cost(forMessageOf size: Int) -> Int { size + min(size * expressionLength / 16, LikePattern.stepLimit) }

    /// Whether the message passes all filters.
    /// - Parameter now: the value of `UTC()` in an SQL filter, in milliseconds since 1970. Nil makes it NULL.
    package func matches(_ message: AMQP10Message, now: Int64?) -> Bool {
        guard conditions.allSatisfy({ $0.holds(for: message) }) else { return false }
        guard let expression else { return true }
        var context = SQLContext(message, now: now)
        return expression.value(in: &context).truth == true
    }

    private static func conditions(in value: AMQP10Value, of kind: Kind) throws(InvalidFilter) -> [PropertyCondition] {
        guard case .map(let pairs) = value else { throw InvalidFilter("\(kind.symbol) must be a map") }
        guard pairs.count <= entryLimit else {
            throw InvalidFilter("\(kind.symbol) has more than \(entryLimit) entries")
        }
        var conditions: [PropertyCondition] = []
        for pair in pairs {
            guard let name = pair.key.text else {
                throw InvalidFilter("the keys of \(kind.symbol) must be strings or symbols")
            }
            if kind == .properties {
                conditions.append(try PropertyCondition(property: name, reference: pair.value))
            } else {
                conditions.append(try PropertyCondition(applicationProperty: name, reference: pair.value))
            }
        }
        return conditions
    }
}
