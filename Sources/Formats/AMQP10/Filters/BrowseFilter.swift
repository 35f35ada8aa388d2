/// The fields that only a `BrowseFilter` can read, as `m.NAME` or `message.NAME`.
package enum StoredField: String, Sendable {
    case body, exchange, type
    case routingKey = "routing_key"
    case publishedAt = "published_at"
    case deliveryCount = "delivery_count"
}

/// An operator's SQL filter for a queue's messages. The caller supplies the fields, so no message is converted.
package struct BrowseFilter: Sendable {
    private let expression: SQLExpression

    package init(_ text: String) throws(InvalidFilter) { expression = try SQLParser.parse(text, as: .browsing) }

    /// - Parameters:
    ///   - now: the value of `UTC()`, in milliseconds since 1970.
    ///   - read: returns nil for a field that the message lacks. It is not kept after the call.
    package func matches(now: Int64, _ read: @escaping (FilterField) -> AMQP10Value?) -> Bool {
        var context = SQLContext(reading: read, now: now)
        return expression.value(in: &context).truth == true
    }
}
