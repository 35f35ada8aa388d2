import AMQP
import AMQP10
import Primitives

/// The deduplication key and options in a message's headers, or its AMQP 1.0 annotations and application properties.
package struct DeduplicationHeaders {
    /// The `BLAKE2b` hash of the key's text.
    package let hash: (low: UInt64, high: UInt64)
    package private(set) var cancels = false
    /// `x-cache-ttl`, in milliseconds.
    package private(set) var cacheTTL: UInt64?

    /// Nil if the message has no key.
    ///
    /// - Parameter body: the message's body, which a view of an `EnvelopeHead` lacks.
    package init?(_ view: MessageView, body: UnsafeRawBufferPointer, key source: GroupKeySource, seed: UInt64) {
        guard let key = source.find(in: view, body: body) else { return nil }
        if case .bytes(let text) = key {
            hash = BLAKE2b.hash(text, salt: seed)
        } else {
            let text = Bytes(written: { writer in key.forEachByte { writer.write($0) } })
            hash = text.withUnsafeBytes { BLAKE2b.hash($0, salt: seed) }
        }
        if view.format == .amqp10 { read(sections: body) } else { read(properties: view.properties) }
    }

    private mutating func read(properties: UnsafeRawBufferPointer) {
        try? PropertyScan(properties).forEachHeader(in: properties) { name, value in
            readOption(name, value.isCompound ? nil : value.decoded)
        }
    }

    private mutating func read(sections: UnsafeRawBufferPointer) {
        try? MessageSection.forEach(in: sections) { section, pairs, _ in
            guard section == .messageAnnotations || section == .applicationProperties else { return }
            try? pairs.forEachPair { key, value in
                if let name = key.contents { readOption(name, FieldValue(directive: value)) }
            }
        }
    }

    private mutating func readOption(_ name: UnsafeRawBufferPointer, _ value: @autoclosure () -> FieldValue?) {
        if name.elementsEqual("x-cancel".utf8) {
            cancels = value()?.isTruthy ?? false
        } else if name.elementsEqual("x-cache-ttl".utf8) {
            cacheTTL = value()?.milliseconds.flatMap { UInt64(exactly: $0) }
        }
    }
}
