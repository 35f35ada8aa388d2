import AMQP
import AMQP10
package import Primitives

// The envelopes in which the records of a stream are delivered.
extension MessageConversion {
    private static let offsetHeader: StaticString = "x-stream-offset"

    /// Appends the envelope that is equivalent to an AMQP 1.0 message. Malformed bytes become the body.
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
        if message.isBare, message.hasBody, case .data(let body) = message.body {
            return appendBareEnvelope(body: body, stream: stream, offset: offset, to: &writer)
        }
        func address(_ name: String) -> Bytes? {
            message[annotation: name]?.textOrBinary.flatMap { $0.count <= 255 ? $0 : nil }
        }
        let content = AMQP091Content(message, ttl: message[.ttl])
        appendHead(
            exchange: address(ConversionName.exchange) ?? Bytes(), key: address(ConversionName.routingKey) ?? stream,
            content.properties, offset: offset, to: &writer)
        for part in content.body { writer.write(part) }
    }

    /// Appends an envelope whose body is a whole AMQP 1.0 message, for a client that cannot receive its properties.
    package static func appendEnvelope(
        wrapping bytes: UnsafeRawBufferPointer, stream: Bytes, offset: UInt64, to writer: inout ByteWriter
    ) {
        var properties = BasicProperties()
        properties.type = BodyLayout.encodedType.description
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
        if let offset { properties.setHeader(offsetHeader.description, .int64(Int64(clamping: offset))) }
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
}
