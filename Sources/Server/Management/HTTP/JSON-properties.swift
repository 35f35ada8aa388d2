package import AMQP
import Hummingbird
package import ManagementFormat

extension JSON {
    /// Converts the message properties that are set to RabbitMQ's JSON.
    package init(_ properties: BasicProperties) {
        var members: [String: JSON] = [:]
        func set(_ name: String, _ text: String?) { members[name] = text.map { .string($0) } }
        func set(_ name: String, _ number: (some BinaryInteger)?) {
            members[name] = number.map { .integer(Int64(clamping: $0)) }
        }
        set("content_type", properties.contentType)
        set("content_encoding", properties.contentEncoding)
        members["headers"] = properties.headers.map { JSON($0) }
        set("delivery_mode", properties.deliveryMode)
        set("priority", properties.priority)
        set("correlation_id", properties.correlationID)
        set("reply_to", properties.replyTo)
        set("expiration", properties.expiration)
        set("message_id", properties.messageID)
        set("timestamp", properties.timestamp)
        set("type", properties.type)
        set("user_id", properties.userID)
        set("app_id", properties.appID)
        set("cluster_id", properties.clusterID)
        self = .object(members)
    }
}

extension BasicProperties {
    /// Parses message properties. Some of RabbitMQ's tools send `[]` for none.
    ///
    /// - Throws: 400 for an unknown name or a value that the property cannot have.
    package init(_ json: JSON) throws {
        self.init()
        if json == .null || json == .array([]) { return }
        guard case .object(let members) = json else {
            throw HTTPError(.badRequest, message: "'properties' must be an object")
        }
        for (name, value) in members.sorted(by: { $0.key < $1.key }) { try set(name, value) }
    }

    private static let stringProperties: [String: any WritableKeyPath<BasicProperties, String?> & Sendable] = [
        "content_type": \.contentType, "content_encoding": \.contentEncoding, "correlation_id": \.correlationID,
        "reply_to": \.replyTo, "expiration": \.expiration, "message_id": \.messageID, "type": \.type,
        "user_id": \.userID, "app_id": \.appID, "cluster_id": \.clusterID,
    ]

    private mutating func set(_ name: String, _ value: JSON) throws {
        func refuse(_ expectation: String) -> HTTPError {
            HTTPError(.badRequest, message: "the property '\(name)' must be \(expectation)")
        }
        if let property = BasicProperties.stringProperties[name] {
            guard let text = value.string, text.utf8.count <= 255 else { throw refuse("a string of at most 255 bytes") }
            self[keyPath: property] = text
            return
        }
        switch name {
        case "headers":
            guard let table = value.fieldTable, value.hasValidKeyLengths else {
                throw refuse("an object with keys of at most 255 bytes")
            }
            headers = table
        case "delivery_mode", "priority":
            guard let number = value.integer.flatMap({ UInt8(exactly: $0) }) else {
                throw refuse("a number from 0 to 255")
            }
            if name == "priority" { priority = number } else { deliveryMode = number }
        case "timestamp":
            guard let seconds = value.integer.flatMap({ UInt64(exactly: $0) }) else { throw refuse("seconds") }
            timestamp = seconds
        default: throw HTTPError(.badRequest, message: "unknown property '\(name)'")
        }
    }
}
