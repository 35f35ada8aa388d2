import AMQP
import AMQP10
package import Primitives

// A stored message (an *envelope*) of either format, as a consumer of AMQP 1.0 receives it.
extension MessageView {
    /// Appends the message's sections. The header and the annotations are the broker's; the bare message and the footer
    /// of an AMQP 1.0 message are copied unchanged, apart from a `UsedDirective`.
    ///
    /// - Parameter failures: how many earlier deliveries of the message have failed.
    package func appendAMQP10(isFirstDelivery: Bool, failures: UInt32, to writer: inout ByteWriter) {
        let scan = try? PropertyScan(properties)
        appendHeader(scan, isFirstDelivery: isFirstDelivery, failures: failures, to: &writer)
        guard format == .amqp10 else {
            if let plain = PlainMessage(self) { return plain.appendSectionsAfterHeader(to: &writer) }
            var converted = ByteWriter(capacity: properties.count + body.count + 256)
            MessageConversion.appendAMQP10(of: self, to: &converted)
            return converted.withUnsafeBytes { message in
                try? MessageSection.forEach(in: message) { section, _, bytes in
                    if section != .header { writer.write(bytes) }
                }
            }
        }
        let brokerAnnotations = hasHeaders ? MessageConversion.annotations(ofBrokerHeaders: properties) : []
        var hasAnnotations = false
        do throws(DecodingFailure) {
            try MessageSection.forEach(in: body) { section, value, bytes in
                guard section != .header && section != .deliveryAnnotations else { return }
                if !hasAnnotations {
                    appendAnnotations(brokerAnnotations, section == .messageAnnotations ? value : nil, to: &writer)
                }
                hasAnnotations = true
                if section == .applicationProperties, !brokerAnnotations.isEmpty,
                    let usedDirective = UsedDirective.publishingID(in: brokerAnnotations),
                    usedDirective.appendApplicationProperties(value, to: &writer)
                {
                    return
                }
                if section != .messageAnnotations { writer.write(bytes) }
            }
        } catch {
            // Published messages are validated, so this one is damaged. Deliver it, so that a consumer can reject it.
            hasAnnotations = true
        }
        if !hasAnnotations { appendAnnotations(brokerAnnotations, nil, to: &writer) }
    }

    /// Appends the message's sections for a client of the stream protocol.
    package func appendAMQP10Record(to writer: inout ByteWriter) {
        guard format == .amqp10 else { return MessageConversion.appendAMQP10(of: self, to: &writer) }
        appendAMQP10(isFirstDelivery: false, failures: 0, to: &writer)
    }

    private func appendHeader(
        _ scan: PropertyScan?, isFirstDelivery: Bool, failures: UInt32, to writer: inout ByteWriter
    ) {
        var header = MessageHeader()
        header.isFirstAcquirer = isFirstDelivery
        header.deliveryCount = failures
        if let scan {
            header.isDurable = scan.deliveryMode == 2
            if scan.flags.contains(.priority) { header.priority = scan.priority }
            if scan.flags.contains(.expiration) {
                header.ttl = (try? scan.expirationMilliseconds(in: properties)).map { UInt32(clamping: $0) }
            }
        }
        header.write(to: &writer)
    }

    /// Appends the message's address, the broker's headers, and the publisher's annotations that these do not replace.
    private func appendAnnotations(
        _ brokerAnnotations: [AMQP10Value.Pair], _ published: EncodedValue?, to writer: inout ByteWriter
    ) {
        let (exchangeName, keyName): (StaticString, StaticString) = ("x-exchange", "x-routing-key")
        let delay = brokerAnnotations.isEmpty ? nil : UsedDirective.delay(in: brokerAnnotations)
        writer.writeAMQP10Descriptor(.messageAnnotations)
        let map = writer.beginAMQP10Map()
        writer.writeAMQP10(symbol: exchangeName.bytes)
        writer.writeStringOrBinary(exchange)
        writer.writeAMQP10(symbol: keyName.bytes)
        writer.writeStringOrBinary(routingKey)
        for pair in brokerAnnotations {
            writer.writeAMQP10(pair.key)
            writer.writeAMQP10(pair.value)
        }
        var count = 2 + brokerAnnotations.count
        try? published?.forEachPair { key, value in
            if let name = key.contents {
                if name.elementsEqual(exchangeName.bytes) || name.elementsEqual(keyName.bytes) { return }
                if brokerAnnotations.contains(where: { $0.key.text?.utf8.elementsEqual(name) == true }) { return }
            }
            writer.write(key.bytes)
            if let negated = delay?.negated(key, value) {
                writer.writeAMQP10(negated)
            } else {
                writer.write(value.bytes)
            }
            count += 1
        }
        writer.endAMQP10(map, itemCount: 2 * count)
    }
}

extension ByteWriter {
    /// Appends an envelope that holds an AMQP 1.0 message from a stream protocol client.
    ///
    /// - Parameter stream: the routing key of a message whose annotations name none.
    /// - Returns: false, without appending anything, if the bytes are not a well-formed message.
    package mutating func appendEnvelope(
        keeping message: UnsafeRawBufferPointer, stream: Bytes, offset: UInt64
    ) -> Bool {
        guard let arrived = try? InboundAMQP10Message(message, now: WallTime(milliseconds: .max)) else { return false }
        var head = EnvelopeHead()
        var properties = ByteWriter()
        arrived.appendBrokerProperties(to: &properties)
        stream.withUnsafeBytes {
            head.begin(
                exchange: arrived.exchange ?? .init(start: nil, count: 0), routingKey: arrived.routingKey ?? $0,
                format: .amqp10)
        }
        var marked = ByteWriter()
        properties.withUnsafeBytes { raw in
            try? PropertyScan(raw).write(
                raw, settingHeaders: [("x-stream-offset", Int64(clamping: offset))], into: &marked)
        }
        marked.withUnsafeBytes { head.finish(properties: $0) }
        head.withUnsafeBytes { write($0) }
        write(message)
        return true
    }
}
