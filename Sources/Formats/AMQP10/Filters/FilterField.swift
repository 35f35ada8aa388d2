/// A field of a message that a filter can read.
package enum FilterField: Sendable {
    case priority
    case property(PropertyField)
    case applicationProperty(String)
    /// A JMS header. Only selectors use it, and `SelectorFields` reads it.
    case jms(JMSHeader)
    /// A field of the stored message. Only a `BrowseFilter` uses it.
    case stored(StoredField)

    /// The names of the properties in the specification, in the order of `PropertyField`.
    private static let propertyNames = [
        "message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding",
        "absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id",
    ]

    /// The priority of a message whose header has none.
    package static let defaultPriority = AMQP10Value.ubyte(4)

    static func findProperty(_ name: String) -> PropertyField? {
        propertyNames.firstIndex(of: name).flatMap { PropertyField(rawValue: $0) }
    }

    /// The field that an SQL filter names as `section.name`.
    init?(section: String, name: String, in dialect: SQLDialect) {
        switch section {
        case "header", "h":
            guard name == "priority" else { return nil }
            self = .priority
        case "properties", "p":
            guard let field = FilterField.findProperty(String(name.map { $0 == "_" ? "-" : $0 })) else { return nil }
            self = .property(field)
        case "application_properties", "a": self = .applicationProperty(name)
        case "message", "m":
            guard dialect == .browsing, let field = StoredField(rawValue: name) else { return nil }
            self = .stored(field)
        default: return nil
        }
    }

    /// Nil for an application property that the message lacks. A property that it lacks is null.
    func value(in message: AMQP10Message) -> AMQP10Value? {
        switch self {
        case .priority:
            let priority = message[HeaderField.priority]
            return priority == .null ? FilterField.defaultPriority : priority
        case .property(let field): return message[field]
        case .jms, .stored: return nil
        case .applicationProperty(let name):
            // `String`'s own equality would treat different encodings of an accented letter as the same.
            return message.applicationProperties.first { $0.key.text?.utf8.elementsEqual(name.utf8) == true }?.value
        }
    }
}

extension String {
    /// The beginning of a name from a client, in quotes, for an error text.
    var quotedExcerpt: String {
        let limit = 64
        let rest = unicodeScalars.dropFirst(limit).isEmpty ? "" : "..."
        return "'\(String(String.UnicodeScalarView(unicodeScalars.prefix(limit))))\(rest)'"
    }
}
