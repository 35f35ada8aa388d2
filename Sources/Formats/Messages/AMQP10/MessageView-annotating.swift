import AMQP
import AMQP10
package import Primitives

extension MessageView {
    /// Appends the envelope with a consumer's annotations. One in the format of AMQP 0-9-1 gets them as headers.
    ///
    /// - Parameter annotations: names of at most 255 bytes, with values in the encoding of AMQP 1.0.
    package func append(annotatedWith annotations: [(name: Bytes, value: Bytes)], to writer: inout ByteWriter) {
        var head = EnvelopeHead()
        head.begin(
            exchange: exchange, routingKey: routingKey, deaths: deaths, extraRoutingKeys: extraRoutingKeys,
            format: format)
        if format == .amqp091, let annotated = properties(with: annotations) {
            annotated.withUnsafeBytes { head.finish(properties: $0) }
        } else {
            head.finish(properties: properties)
        }
        head.withUnsafeBytes { writer.write($0) }
        if format == .amqp10, let annotated = try? sections(with: annotations) {
            writer.write(annotated)
        } else {
            writer.write(body)
        }
    }

    private func properties(with annotations: [(name: Bytes, value: Bytes)]) -> Bytes? {
        guard var decoded = decodedProperties else { return nil }
        var headers = decoded.headers ?? FieldTable()
        for (name, value) in annotations where name.count <= 255 {
            headers[String(decoding: name)] = value.withUnsafeBytes {
                var reader = ByteReader($0)
                return (try? reader.readAMQP10Value()).map { FieldValue($0) }
            }
        }
        decoded.headers = headers
        return decoded.encoded()
    }

    private func sections(with annotations: [(name: Bytes, value: Bytes)]) throws(DecodingFailure) -> Bytes {
        var writer = ByteWriter(capacity: body.count + 256)
        var isMerged = false
        func merge(_ published: EncodedValue?) throws(DecodingFailure) {
            isMerged = true
            writer.writeAMQP10Descriptor(.messageAnnotations)
            let map = writer.beginAMQP10Map()
            var count = annotations.count
            try published?.forEachPair { key, value in
                let name = key.contents.map { Bytes(copying: $0) }
                guard !annotations.contains(where: { $0.name == name }) else { return }
                writer.write(key.bytes)
                writer.write(value.bytes)
                count += 1
            }
            for (name, value) in annotations {
                name.withUnsafeBytes { writer.writeAMQP10(symbol: $0) }
                writer.write(value)
            }
            writer.endAMQP10(map, itemCount: 2 * count)
        }
        try MessageSection.forEach(in: body) { section, value, bytes throws(DecodingFailure) in
            if section == .messageAnnotations { return try merge(value) }
            if !isMerged && section.rawValue > MessageSection.messageAnnotations.rawValue { try merge(nil) }
            writer.write(bytes)
        }
        if !isMerged { try merge(nil) }
        return writer.take()
    }
}
