package import AMQP
package import AMQP10
package import Primitives

// The envelopes in which the records of a stream are delivered.
extension MessageConversion {
    private static let offsetHeader: StaticString = "x-stream-offset"
    /// The property `type` of a message whose body is in AMQP 1.0's encoding.
    private static let encodedBodyType = "amqp-1.0"

    /// Appends the envelope that is equivalent to an AMQP 1.0 message. Bytes that are no such message become the body.
    ///
    /// - Parameters:
    ///   - stream: the routing key of a message that names none; at most 255 bytes.
    ///   - offset: the value of the header `x-stream-offset`; nil for none.
    package static func appendEnvelope(
        ofAMQP10 bytes: UnsafeRawBufferPointer, stream: Bytes, offset: UInt64? = nil, to writer: inout ByteWriter
    ) {
        guard let message = try? AMQP10Message(bytes) else {
            return appendBareEnvelope(body: bytes, stream: stream, offset: offset, to: &writer)
        }
        if message.isBare, case .data(let body) = message.body {
            return appendBareEnvelope(body: body, stream: stream, offset: offset, to: &writer)
        }
        func address(_ name: String) -> Bytes? {
            let value = message.annotations.first { $0.key.text == name }?.value
            return value.flatMap { shortString($0) }
        }
        appendHead(
            exchange: address("x-exchange") ?? Bytes(), key: address("x-routing-key") ?? stream,
            properties(of: message), offset: offset, to: &writer)
        switch message.body {
        case .data(let body), .encoded(let body): writer.write(body)
        case .joined(let parts): for part in parts { writer.write(part) }
        }
    }

    /// Appends the envelope in the format of AMQP 0-9-1 that is equivalent to one in the format of AMQP 1.0.
    package static func appendAMQP091Envelope(of envelope: MessageView, to writer: inout ByteWriter) {
        appendHead(
            exchange: Bytes(copying: envelope.exchange), key: Bytes(copying: envelope.routingKey),
            amqp091Properties(of: envelope), offset: nil, to: &writer)
        switch (try? AMQP10Message(envelope.body))?.body ?? .data(envelope.body) {
        case .data(let body), .encoded(let body): writer.write(body)
        case .joined(let parts): for part in parts { writer.write(part) }
        }
    }

    /// The properties that a consumer of AMQP 0-9-1 gets for an envelope of any format.
    package static func amqp091Properties(of envelope: MessageView) -> BasicProperties {
        let own = envelope.decodedProperties ?? BasicProperties()
        guard envelope.format == .amqp10, let message = try? AMQP10Message(envelope.body) else { return own }
        var properties = properties(of: message)
        properties.expiration = own.expiration
        for field in own.headers?.fields ?? [] {
            if properties.headers == nil { properties.headers = FieldTable() }
            properties.headers?[field.name] = field.value
        }
        return properties
    }

    /// The message annotations for the `x-` headers among the broker's properties.
    package static func annotations(ofBrokerHeaders properties: UnsafeRawBufferPointer) -> [AMQP10Value.Pair] {
        let headers = try? PropertyScan(properties).headerTable(in: properties)
        return (headers?.fields ?? []).filter { $0.name.utf8.starts(with: "x-".utf8) }.map { field in
            if field.name == Deaths.header, let deaths = Deaths.annotationValue(of: field.value) {
                return AMQP10Value.Pair(.symbol(Deaths.annotation), deaths)
            }
            return AMQP10Value.Pair(.symbol(field.name), AMQP10Value(field.value))
        }
    }

    /// Appends an envelope whose body is a whole AMQP 1.0 message, for a client that cannot receive its properties.
    package static func appendEnvelope(
        wrapping bytes: UnsafeRawBufferPointer, stream: Bytes, offset: UInt64, to writer: inout ByteWriter
    ) {
        var properties = BasicProperties()
        properties.type = encodedBodyType
        appendHead(exchange: Bytes(), key: stream, properties, offset: offset, to: &writer)
        writer.write(bytes)
    }

    /// Appends a copy of an envelope with the header `x-stream-offset`. Malformed properties are dropped.
    package static func appendEnvelope(_ envelope: MessageView, offset: UInt64, to writer: inout ByteWriter) {
        writer.writeEscape(for: envelope.format)
        let start = beginHead(exchange: envelope.exchange, key: envelope.routingKey, in: &writer)
        let raw = envelope.properties
        if envelope.header(offsetHeader) != nil, let scan = try? PropertyScan(raw) {
            // A message that was read from a stream has been published again.
            scan.write(raw, settingHeaders: [(offsetHeader, Int64(clamping: offset))], into: &writer)
        } else if let fields = try? PropertyFields(raw) {
            writer.writeBigEndian(fields.flags.union(.headers).rawValue)
            writer.write(UnsafeRawBufferPointer(rebasing: raw[2..<fields.headerRange.lowerBound]))
            let headers = UnsafeRawBufferPointer(rebasing: raw[fields.headerRange.dropFirst(4)])
            appendHeaders(headers, offset: offset, to: &writer)
            writer.write(UnsafeRawBufferPointer(rebasing: raw[fields.headerRange.upperBound...]))
        } else {
            appendBareProperties(offset: offset, to: &writer)
        }
        endHead(start, in: &writer)
        writer.write(envelope.body)
    }

    /// Appends an envelope that has only a body, and the header `x-stream-offset`.
    package static func appendBareEnvelope(
        body: UnsafeRawBufferPointer, stream: Bytes, offset: UInt64?, to writer: inout ByteWriter
    ) {
        let start = stream.withUnsafeBytes {
            beginHead(exchange: UnsafeRawBufferPointer(start: nil, count: 0), key: $0, in: &writer)
        }
        appendBareProperties(offset: offset, to: &writer)
        endHead(start, in: &writer)
        writer.write(body)
    }

    // MARK: Writing the head

    /// Appends the address and room for the length of the properties, and returns where the properties start.
    private static func beginHead(
        exchange: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer, in writer: inout ByteWriter
    ) -> Int {
        writer.write(Envelope.published)
        writer.write(UInt8(exchange.count))
        writer.write(exchange)
        writer.write(UInt8(key.count))
        writer.write(key)
        writer.write(UInt32(0))
        return writer.count
    }

    private static func endHead(_ start: Int, in writer: inout ByteWriter) {
        writer.overwrite(at: start - 4, with: UInt32(writer.count - start))
    }

    private static func appendHead(
        exchange: Bytes, key: Bytes, _ properties: BasicProperties, offset: UInt64?, to writer: inout ByteWriter
    ) {
        let start = exchange.withUnsafeBytes { exchange in
            key.withUnsafeBytes { beginHead(exchange: exchange, key: $0, in: &writer) }
        }
        var properties = properties
        if let offset {
            var headers = properties.headers ?? FieldTable()
            headers.fields.removeAll { $0.name == offsetHeader.description }
            headers.fields.append(FieldTable.Field(offsetHeader.description, .int64(Int64(clamping: offset))))
            properties.headers = headers
        }
        properties.encode(into: &writer)
        endHead(start, in: &writer)
    }

    /// Appends the properties of a message that has none. As in RabbitMQ, its delivery mode is 1.
    private static func appendBareProperties(offset: UInt64?, to writer: inout ByteWriter) {
        writer.writeBigEndian(PropertyFlags.deliveryMode.union(offset == nil ? [] : .headers).rawValue)
        if let offset { appendHeaders(UnsafeRawBufferPointer(start: nil, count: 0), offset: offset, to: &writer) }
        writer.write(UInt8(1))
    }

    /// Appends a header table that consists of encoded fields and `x-stream-offset`.
    private static func appendHeaders(_ fields: UnsafeRawBufferPointer, offset: UInt64, to writer: inout ByteWriter) {
        let name = offsetHeader.bytes
        writer.writeBigEndian(UInt32(fields.count + 1 + name.count + 9))
        writer.write(fields)
        writer.write(UInt8(name.count))
        writer.write(name)
        writer.write(UInt8(ascii: "l"))
        writer.writeBigEndian(offset)
    }

    // MARK: Mapping the sections

    private static func properties(of message: AMQP10Message) -> BasicProperties {
        var properties = BasicProperties()
        var headers = FieldTable(message.applicationProperties.compactMap { FieldTable.Field($0) })
        for pair in message.annotations {
            guard var field = FieldTable.Field(pair), field.name.hasPrefix("x-") else { continue }
            switch field.name {
            case "x-exchange", "x-routing-key": continue
            case "x-basic-type":
                properties[bytes: .type] = shortString(pair.value)
                continue
            case "x-cc": field.name = "CC"
            case "x-opt-rabbitmq-received-time":
                if case .timestamp(let time) = pair.value { field = FieldTable.Field("timestamp_in_ms", .int64(time)) }
            default: break
            }
            headers.fields.append(field)
        }
        properties.deliveryMode = message[.durable] == .boolean(true) ? 2 : 1
        if case .ubyte(let priority) = message[.priority] { properties.priority = priority }
        if case .uint(let ttl) = message[.ttl] { properties.expiration = String(ttl) }
        properties.messageID = identifier(message[.messageID], orHeader: "x-message-id", in: &headers)
        properties.correlationID = identifier(message[.correlationID], orHeader: "x-correlation-id", in: &headers)
        properties[bytes: .userID] = shortString(message[.userID])
        properties[bytes: .contentType] = shortString(message[.contentType])
        properties[bytes: .contentEncoding] = shortString(message[.contentEncoding])
        properties[bytes: .appID] = shortString(message[.groupID])
        properties[bytes: .replyTo] = message[.replyTo].text.flatMap { shortString(.binary(queueName(ofAddress: $0))) }
        if case .timestamp(let time) = message[.creationTime] { properties.timestamp = UInt64(clamping: time / 1_000) }
        if case .encoded = message.body { properties.type = encodedBodyType }
        if !headers.isEmpty { properties.headers = headers }
        return properties
    }

    /// Returns an ID as a short string. One that does not fit is added to the headers instead.
    private static func identifier(_ id: AMQP10Value, orHeader name: String, in headers: inout FieldTable) -> String? {
        switch id {
        case .null: break
        case .ulong(let number): return String(number)
        case .uuid(let bits): return bits.urn
        case .string(let text) where text.utf8.count <= 255: return text
        default: headers[name] = FieldValue(id)
        }
        return nil
    }

    /// The bytes of a text or a binary value; nil for other types, and for more than 255 bytes.
    private static func shortString(_ value: AMQP10Value) -> Bytes? {
        if case .binary(let bytes) = value { return bytes.count <= 255 ? bytes : nil }
        return value.text.flatMap { $0.utf8.count <= 255 ? Bytes($0) : nil }
    }

    /// Returns the queue of an address `/queues/NAME`, and any other address unchanged.
    private static func queueName(ofAddress address: String) -> Bytes {
        guard address.utf8.starts(with: queueAddressPrefix.utf8) else { return Bytes(address) }
        var rest = Array(address.utf8).dropFirst(queueAddressPrefix.utf8.count)
        var name: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2,
                let decoded = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                name.append(decoded)
                rest = rest.dropFirst(2)
            } else {
                name.append(byte)
            }
        }
        return Bytes(name)
    }
}
