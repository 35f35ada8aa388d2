import AMQP
import Primitives
import STOMP

/// Converts between the headers of STOMP frames and the AMQP 0-9-1 properties with which messages are stored.
enum HeaderMapping {
    /// The properties that map to headers, in the order of their encoding.
    private static let properties: [(flag: PropertyFlags, header: StaticString)] = [
        (.contentType, "content-type"), (.contentEncoding, "content-encoding"), (.headers, ""),
        (.deliveryMode, "persistent"), (.priority, "priority"), (.correlationID, "correlation-id"),
        (.replyTo, "reply-to"), (.expiration, "expiration"), (.messageID, "amqp-message-id"), (.timestamp, "timestamp"),
        (.type, "type"), (.userID, "user-id"), (.appID, "app-id"),
    ]
    /// The headers that the broker sets on MESSAGE. A message's own headers of these names are left out, and so is
    /// the binary header that a conversion from AMQP 1.0 adds.
    private static let reservedHeaders: [StaticString] = [
        "destination", "message-id", "subscription", "ack", "redelivered", "content-length", "x-opt-amqp-sections",
    ]
    private static let destinationPrefixes = ["/queue/", "/topic/", "/exchange/", "/amq/queue/", "/reply-queue/"]

    /// Encodes the headers of a SEND as property flags and list, replacing the contents of `writer`.
    ///
    /// - Parameter replyTo: replaces the value of the `reply-to` header.
    static func encode(_ frame: STOMPFrame, replyTo: String?, into writer: inout ByteWriter) throws(STOMPFailure) {
        guard frame["message-id"] == nil else {
            throw STOMPFailure("Invalid header", "'message-id' is not allowed on 'SEND'; use 'amqp-message-id'")
        }
        writer.removeAll()
        writer.write(UInt16(0))
        var flags = PropertyFlags()
        for (flag, header) in properties {
            let start = writer.count
            switch flag {
            case .headers: try encodeTable(frame, into: &writer)
            case .deliveryMode: if try frame.flag(header) == true { writer.write(UInt8(2)) }
            case .priority: if let priority: UInt8 = try frame.number(header) { writer.write(priority) }
            case .timestamp: if let time: UInt64 = try frame.number(header) { writer.writeBigEndian(time) }
            case .replyTo where replyTo != nil:
                writer.write(UInt8(replyTo?.utf8.count ?? 0))
                writer.write(utf8: replyTo ?? "")
            default:
                guard let value = frame[header] else { continue }
                guard value.count <= 255 else { throw .invalid(header, "at most 255 bytes long") }
                writer.write(UInt8(value.count))
                writer.write(value)
            }
            if writer.count > start { flags.insert(flag) }
        }
        writer.overwrite(at: 0, with: flags.rawValue.bigEndian)
    }

    /// Writes the headers that map to no property as a table of strings, if there are any.
    private static func encodeTable(_ frame: STOMPFrame, into writer: inout ByteWriter) throws(STOMPFailure) {
        let start = writer.count
        for index in 0..<frame.headerCount {
            let (name, value) = frame.header(at: index)
            if name.equals("destination") || properties.contains(where: { name.equals($0.header) }) { continue }
            guard name.count <= 255 else {
                throw STOMPFailure("Invalid header", "A header name is longer than 255 bytes")
            }
            if writer.count == start { writer.write(UInt32(0)) }
            writer.write(UInt8(name.count))
            writer.write(name)
            // The gateway deduplicates only by an integer, and STOMP headers are all text.
            if name.equals("x-publishing-id"), let id: Int64 = try frame.number("x-publishing-id") {
                writer.write(UInt8(ascii: "l"))
                writer.writeBigEndian(id)
                continue
            }
            writer.write(UInt8(ascii: "S"))
            writer.writeBigEndian(UInt32(value.count))
            writer.write(value)
        }
        if writer.count > start { writer.overwrite(at: start, with: UInt32(writer.count - start - 4).bigEndian) }
    }

    /// Writes stored properties as the headers of a MESSAGE. They were validated when the message was published.
    static func write(_ encoded: UnsafeRawBufferPointer, _ version: STOMPVersion, into writer: inout ByteWriter) {
        guard let scan = try? PropertyScan(encoded) else { return }
        var offset = 2
        for (flag, header) in properties where scan.flags.contains(flag) {
            switch flag {
            case .headers: offset = scan.headers.upperBound
            case .deliveryMode:
                writer.writeSTOMPHeader(
                    header, UnsafeRawBufferPointer(scan.deliveryMode == 2 ? "true" : "false"), version)
                offset += 1
            case .priority:
                writer.writeSTOMPHeader(header, number: UInt64(scan.priority))
                offset += 1
            case .timestamp:
                writer.writeSTOMPHeader(
                    header, number: encoded.loadUnaligned(fromByteOffset: offset, as: UInt64.self).bigEndian)
                offset += 8
            default:
                let value = UnsafeRawBufferPointer(rebasing: encoded[offset + 1..<offset + 1 + Int(encoded[offset])])
                offset += 1 + value.count
                if flag == .replyTo && !value.contains(0)
                    && !destinationPrefixes.contains(where: { value.starts(with: $0.utf8) })
                {
                    writer.write(UnsafeRawBufferPointer("reply-to:/reply-queue/"))
                    writeDestinationPart(value, version, encodesAll: false, into: &writer)
                    writer.write(UInt8(10))
                } else {
                    writer.writeSTOMPHeader(header, value, version)
                }
            }
        }
        try? scan.forEachHeader(in: encoded) { name, value in
            // Clients that keep the last of repeated headers must not see a second value for a property.
            guard !reservedHeaders.contains(where: name.equals),
                !properties.contains(where: { scan.flags.contains($0.flag) && name.equals($0.header) })
            else { return }
            if let text = value.stringBytes {
                writer.writeSTOMPHeader(name, text, version)
            } else if var number = value.decoded?.integer.map({ String($0) }) {
                number.withUTF8 { writer.writeSTOMPHeader(name, UnsafeRawBufferPointer($0), version) }
            }
        }
    }

    /// Writes the `destination` header of a message that was published with this exchange and routing key.
    static func writeDestination(
        exchange: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer, topicExchange: String, _ version: STOMPVersion,
        into writer: inout ByteWriter
    ) {
        if exchange.isEmpty || exchange.elementsEqual(topicExchange.utf8) {
            writer.write(UnsafeRawBufferPointer(exchange.isEmpty ? "destination:/queue/" : "destination:/topic/"))
        } else {
            writer.write(UnsafeRawBufferPointer("destination:/exchange/"))
            writeDestinationPart(exchange, version, encodesAll: true, into: &writer)
            if !key.isEmpty { writer.write(UInt8(47)) }
        }
        writeDestinationPart(key, version, encodesAll: true, into: &writer)
        writer.write(UInt8(10))
    }

    /// Percent-encodes slashes. With `encodesAll` it also encodes `%`, NUL and bytes outside ASCII, as RabbitMQ does;
    /// only `%2F` is decoded in a destination that a client sends.
    private static func writeDestinationPart(
        _ part: UnsafeRawBufferPointer, _ version: STOMPVersion, encodesAll: Bool, into writer: inout ByteWriter
    ) {
        let digits = UnsafeRawBufferPointer("0123456789ABCDEF")
        var start = 0
        for (index, byte) in part.enumerated()
        where byte == 47 || (encodesAll && (byte == 37 || byte == 0 || byte > 127)) {
            writer.writeSTOMPText(UnsafeRawBufferPointer(rebasing: part[start..<index]), version)
            writer.write(UInt8(37))
            writer.write(digits[Int(byte >> 4)])
            writer.write(digits[Int(byte & 15)])
            start = index + 1
        }
        writer.writeSTOMPText(UnsafeRawBufferPointer(rebasing: part[start...]), version)
    }
}
