package import AMQP
package import MQTT
import Primitives

/// Converts messages between MQTT and AMQP 0-9-1 as RabbitMQ does. Fields that RabbitMQ's conversion would lose are
/// kept in `x-mqtt-` headers, and are restored when the message is converted back.
package enum MQTTConversion {
    private static let topicHeader = "x-mqtt-topic"
    private static let qosHeader = "x-mqtt-publish-qos"
    private static let formatHeader = "x-mqtt-payload-format"
    private static let contentTypeHeader = "x-mqtt-content-type"
    private static let responseTopicHeader = "x-mqtt-response-topic"
    /// The user properties that cannot be headers, as an array of alternating names and values.
    private static let userPropertiesHeader = "x-mqtt-user-properties"
    private static let replyHeader = "x-reply-to-topic"
    private static let correlationHeader = "x-correlation-id"
    private static let conversionHeaders: Set = [
        topicHeader, qosHeader, formatHeader, contentTypeHeader, responseTopicHeader, userPropertiesHeader, replyHeader,
        correlationHeader,
    ]

    // MARK: To AMQP

    /// The properties of a message in a queue. Its routing key is `Topic.routingKey`, and its body the payload.
    package static func properties(of message: MQTTMessage) -> BasicProperties {
        var properties = BasicProperties()
        var headers: [FieldTable.Field] = []
        var names = Set<Bytes>()
        var extraUserProperties: [FieldValue] = []
        func text(_ bytes: UnsafeRawBufferPointer) -> String { String(decoding: bytes, as: UTF8.self) }
        func add(_ name: String, _ value: FieldValue) { headers.append(FieldTable.Field(name, value)) }
        message.properties.withUnsafeBytes { encoded in
            (try? Properties(encoded, allowing: .forwarded))?.forEach { value in
                let isShort = value.bytes.count <= 255
                switch value.property {
                case .payloadFormat where value.integer == 1: add(formatHeader, .int32(1))
                case .contentType where isShort: properties.contentType = text(value.bytes)
                case .contentType: add(contentTypeHeader, .string(text(value.bytes)))
                case .correlationData where isShort && MQTTText.isValid(value.bytes):
                    properties.correlationID = text(value.bytes)
                case .correlationData: add(correlationHeader, .longString(Bytes(copying: value.bytes)))
                case .responseTopic:
                    add(replyHeader, .longString(Bytes(Topic.routingKey(for: value.bytes))))
                    if hasDots(value.bytes) { add(responseTopicHeader, .string(text(value.bytes))) }
                case .userProperty:
                    let name = text(value.name)
                    // The broker would treat `CC` and `BCC` as additional routing keys.
                    if value.name.count <= 255, !conversionHeaders.contains(name), name != "CC", name != "BCC",
                        names.insert(Bytes(name)).inserted
                    {
                        add(name, .string(text(value.bytes)))
                    } else {
                        extraUserProperties += [.string(name), .string(text(value.bytes))]
                    }
                default: break
                }
            }
        }
        if !extraUserProperties.isEmpty { add(userPropertiesHeader, .array(extraUserProperties)) }
        // A routing key does not tell dots from slashes, and is cut off after 255 bytes.
        if message.withTopic({ hasDots($0) || $0.count > 255 }) { add(topicHeader, .string(message.withTopic(text))) }
        if message.qos == .exactlyOnce { add(qosHeader, .int32(2)) }
        properties.headers = headers.isEmpty ? nil : FieldTable(headers)
        properties.deliveryMode = message.qos == .atMostOnce ? 1 : 2
        properties.expiration = message.expiry.map { String(UInt64($0) * 1_000) }
        return properties
    }

    private static func hasDots(_ topic: UnsafeRawBufferPointer) -> Bool { topic.contains(UInt8(ascii: ".")) }

    // MARK: To MQTT

    /// The topic of a message with a routing key; nil if the key has no valid topic name.
    package static func topic(forRoutingKey key: UnsafeRawBufferPointer, headers: (String) -> FieldValue?) -> [UInt8]? {
        topic(forRoutingKey: key, original: headers(topicHeader))
    }

    /// Uses the original topic only if it maps to this routing key, for which the publisher's permissions were checked.
    private static func topic(forRoutingKey key: UnsafeRawBufferPointer, original: FieldValue?) -> [UInt8]? {
        guard let translatedTopic = Topic.name(forRoutingKey: key) else { return nil }
        guard let original = original?.text.map({ Array($0.utf8) }) else { return translatedTopic }
        let isSame = original.withUnsafeBytes {
            Topic.problem(inName: $0) == nil && Topic.routingKey(for: $0).elementsEqual(key)
        }
        return isSame ? original : translatedTopic
    }

    /// Returns nil if the message's routing key has no valid topic name.
    package static func message(from view: MessageView) -> MQTTMessage? {
        let properties = view.decodedProperties ?? BasicProperties()
        let headers = properties.headers ?? FieldTable()
        guard let topic = topic(forRoutingKey: view.routingKey, original: headers[topicHeader]) else { return nil }
        let qos: QoS =
            properties.deliveryMode != 2 ? .atMostOnce : headers[qosHeader]?.integer == 2 ? .exactlyOnce : .atLeastOnce
        return encode(properties, headers).withUnsafeBytes { encoded in
            let allowed: PropertySet = [
                .payloadFormat, .messageExpiry, .contentType, .responseTopic, .correlationData, .userProperty,
            ]
            return topic.withUnsafeBytes {
                MQTTMessage(
                    topic: $0, qos: qos, isForeign: true,
                    properties: (try? Properties(encoded, allowing: allowed)) ?? Properties(), payload: view.body)
            }
        }
    }

    private static func encode(_ properties: BasicProperties, _ headers: FieldTable) -> Bytes {
        var writer = ByteWriter()
        func isText(_ bytes: Bytes) -> Bool { bytes.withUnsafeBytes { MQTTText.isValid($0) } }
        func addUserProperty(_ name: String?, _ value: String?) {
            guard let name = name.map({ Bytes($0) }), let value = value.map({ Bytes($0) }) else { return }
            if isText(name) && isText(value) { writer.writeUserProperty(name, value) }
        }
        if headers[formatHeader]?.integer == 1 { writer.write(.payloadFormat, 1) }
        if let milliseconds = properties.expiration.flatMap({ UInt64($0) }) {
            writer.write(.messageExpiry, UInt32(clamping: milliseconds / 1_000 + (milliseconds % 1_000 == 0 ? 0 : 1)))
        }
        if let type = properties[bytes: .contentType] ?? headers[contentTypeHeader]?.rawBytes, isText(type) {
            writer.write(.contentType, type)
        }
        let response = headers[replyHeader]?.rawBytes?.withUnsafeBytes {
            topic(forRoutingKey: $0, original: headers[responseTopicHeader])
        }
        if let response { writer.write(.responseTopic, Bytes(response)) }
        if let data = properties[bytes: .correlationID] ?? headers[correlationHeader]?.rawBytes,
            data.count <= MQTTText.maxLength
        {
            writer.write(.correlationData, data)
        }
        for field in headers.fields where !conversionHeaders.contains(field.name) {
            addUserProperty(field.name, field.value.userPropertyText)
        }
        if case .array(let texts)? = headers[userPropertiesHeader] {
            for pair in 0..<texts.count / 2 { addUserProperty(texts[2 * pair].text, texts[2 * pair + 1].text) }
        }
        return writer.take()
    }
}

extension FieldValue {
    /// Nil for a value that has no natural form as text.
    fileprivate var userPropertyText: String? {
        switch self {
        case .string(let text): text
        case .bool(let value): String(value)
        case .float(let value): String(value)
        case .double(let value): String(value)
        case .timestamp(let value): String(value)
        default: integer.map { String($0) }
        }
    }
}
