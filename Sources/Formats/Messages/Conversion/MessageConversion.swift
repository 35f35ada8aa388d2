package import AMQP
package import AMQP10
package import Primitives

/// Converts messages between AMQP 0-9-1 and AMQP 1.0. It uses RabbitMQ's mapping, and attaches what that mapping would
/// lose, so that a message that is converted back is unchanged.
///
/// A conversion never fails, because one message that cannot be read would block the consumers of its queue or stream.
package enum MessageConversion {
    /// Appends the sections of the AMQP 1.0 message that is equivalent to an envelope in the format of AMQP 0-9-1.
    /// The first section is the header. An ordinary message is converted without an allocation.
    package static func appendAMQP10(of envelope: MessageView, to writer: inout ByteWriter) {
        guard let plain = PlainMessage(envelope) else { return AMQP091Content.appendAMQP10(of: envelope, to: &writer) }
        plain.appendSections(to: &writer)
    }

    /// Appends the envelope in the format of AMQP 0-9-1 that is equivalent to one in the format of AMQP 1.0.
    package static func appendAMQP091Envelope(of envelope: MessageView, to writer: inout ByteWriter) {
        let content = AMQP091Content(amqp10: envelope)
        var head = EnvelopeHead()
        head.begin(
            exchange: envelope.exchange, routingKey: envelope.routingKey, deaths: envelope.deaths,
            extraRoutingKeys: envelope.extraRoutingKeys)
        content.properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
        head.withUnsafeBytes { writer.write($0) }
        for part in content.body { writer.write(part) }
    }

    /// The properties that a consumer of AMQP 0-9-1 gets for an envelope of any format. The body is not copied.
    package static func amqp091Properties(of envelope: MessageView) -> BasicProperties {
        guard envelope.format == .amqp10 else { return envelope.decodedProperties ?? BasicProperties() }
        return AMQP091Content(amqp10: envelope).properties
    }

    /// Detects cheaply that the application properties of an envelope in the format of AMQP 1.0 cannot fit into
    /// `limit` bytes of headers. Converting thousands of them would occupy an event loop.
    ///
    /// - Returns: a lower bound of the headers' size, or nil if they may fit.
    package static func headerSize(of envelope: MessageView, exceeding limit: Int) -> Int? {
        guard envelope.body.count > limit, let message = try? AMQP10Message(envelope.body),
            message.applicationProperties.count > limit / 257
        else { return nil }
        var names = Set<String>()
        var size = 0
        for pair in message.applicationProperties {
            // Skip `x-` names: some are the broker's, and are omitted if there is no room.
            guard let name = pair.key.text, name.utf8.count <= 255, !name.utf8.starts(with: "x-".utf8),
                names.insert(name).inserted
            else { continue }
            // A header has its name, the name's length and a type.
            size += name.utf8.count + 2
            if size > limit { return size }
        }
        return nil
    }

    package static func annotations(ofBrokerHeaders properties: UnsafeRawBufferPointer) -> [AMQP10Value.Pair] {
        let headers = try? PropertyScan(properties).headerTable(in: properties)
        return (headers?.fields ?? []).filter { $0.name.utf8.starts(with: "x-".utf8) }.map { field in
            if field.name == Deaths.header, let deaths = Deaths.annotationValue(of: field.value) {
                return AMQP10Value.Pair(.symbol(Deaths.annotation), deaths)
            }
            return AMQP10Value.Pair(.symbol(field.name), AMQP10Value(field.value))
        }
    }
}
