import AMQP
package import Primitives

/// A message as a queue stores it: opaque to the queue, laid out so that a delivery is three copies and no decoding.
///
/// Layout:
///
///     u8   origin             1 from a publisher; 1 + N from the broker, as a dead letter: the first N entries of its
///                             header `x-death` are the broker's record, since `ClusterFeature.returningStores`
///     …    further keys       only behind an origin of 0: the origin itself, a u32 length, `FurtherKeys`
///     u8   length, exchange   a short string, as `basic.deliver` has it
///     u8   length, key        a short string, as `basic.deliver` has it
///     u32  length, properties little-endian length; property flags and list as the publisher sent them
///     …    body               the rest
package struct Envelope {
    /// Of a message as a publisher sent it.
    static let published: UInt8 = 1

    /// How many entries of the header `x-death` are the broker's own, from the first on. Others came with a message
    /// that somebody published with the headers of one that he had been delivered.
    package let deaths: Int
    /// `furtherKeys` as they are stored: an envelope holds no memory of its own.
    private let encodedKeys: UnsafeRawBufferPointer
    /// At most 255 bytes each.
    package let exchange: UnsafeRawBufferPointer
    package let routingKey: UnsafeRawBufferPointer
    /// Property flags and property list, as in a content header frame.
    package let properties: UnsafeRawBufferPointer
    package let body: UnsafeRawBufferPointer

    /// Reads an envelope in place. Queue bodies come from disk and peers, so the form is checked.
    package init(_ buffer: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(buffer)
        var origin = try reader.read(UInt8.self)
        if origin == FurtherKeys.origin {
            origin = try reader.read()
            encodedKeys = try reader.readBytes(Int(try reader.read(UInt32.self)))
        } else {
            encodedKeys = UnsafeRawBufferPointer(start: nil, count: 0)
        }
        guard origin >= Envelope.published else { throw .invalid("envelope origin") }
        deaths = Int(origin - Envelope.published)
        exchange = try reader.readBytes(Int(try reader.read(UInt8.self)))
        routingKey = try reader.readBytes(Int(try reader.read(UInt8.self)))
        let length = Int(try reader.read(UInt32.self))
        properties = try reader.readBytes(length)
        body = try reader.readBytes(reader.remaining)
    }

    /// Where its dead letters go besides; nil for almost all messages.
    package var furtherKeys: FurtherKeys? {
        guard !encodedKeys.isEmpty else { return nil }
        var reader = ByteReader(encodedKeys)
        return try? FurtherKeys(decoding: &reader)
    }
}

/// The head of an envelope under construction: filled by `basic.publish` and the content header that follows it, and
/// kept from message to message so that a publish allocates nothing.
package struct EnvelopeHead: ~Copyable {
    package private(set) var writer = ByteWriter()
    /// Bytes of version, exchange and key: what a route depends on.
    package private(set) var addressEnd = 0
    /// Where the exchange begins.
    private var addressStart = 1

    package init() {}

    package var count: Int { writer.count }

    /// Starts an envelope. Both names are at most 255 bytes: they come from short strings.
    /// - Parameter deaths: see `Envelope.deaths`; of more than 254 the rest counts as a publisher's.
    package mutating func begin(
        exchange: UnsafeRawBufferPointer, routingKey: UnsafeRawBufferPointer, deaths: Int = 0,
        furtherKeys: FurtherKeys? = nil
    ) {
        precondition(exchange.count <= 255 && routingKey.count <= 255)
        writer.removeAll()
        if furtherKeys != nil { writer.write(FurtherKeys.origin) }
        writer.write(Envelope.published + UInt8(min(deaths, 254)))
        if let furtherKeys {
            let keys = furtherKeys.encoded()
            writer.write(UInt32(keys.count))
            writer.write(keys)
        }
        addressStart = writer.count
        let length = 2 + exchange.count + routingKey.count
        writer.append(maximum: length) { base in
            base.storeBytes(of: UInt8(truncatingIfNeeded: exchange.count), as: UInt8.self)
            if let name = exchange.baseAddress, !exchange.isEmpty {
                (base + 1).copyMemory(from: name, byteCount: exchange.count)
            }
            let key = base + 1 + exchange.count
            key.storeBytes(of: UInt8(truncatingIfNeeded: routingKey.count), as: UInt8.self)
            if let name = routingKey.baseAddress { (key + 1).copyMemory(from: name, byteCount: routingKey.count) }
            return length
        }
        addressEnd = writer.count
    }

    /// Becomes a head again that was finished before.
    package mutating func restore(_ head: Bytes, addressEnd: Int) {
        writer.removeAll()
        writer.write(head)
        self.addressEnd = addressEnd
        addressStart = head.withUnsafeBytes {
            (try? Envelope($0)).map { addressEnd - 2 - $0.exchange.count - $0.routingKey.count } ?? 1
        }
    }

    /// Adds the property flags and list, as received.
    package mutating func finish(properties: UnsafeRawBufferPointer) {
        writer.write(UInt32(properties.count))
        writer.write(properties)
    }

    /// Takes a header out of the properties: nobody is told of it.
    ///
    /// - Parameter furtherKeys: what the broker itself is to know of it.
    /// - Throws: never for properties that were scanned before.
    mutating func removeHeader(_ name: StaticString, keeping furtherKeys: FurtherKeys?) throws(Refusal) {
        let (exchange, key, properties) = try withParts { exchange, key, properties throws(Refusal) in
            var kept = ByteWriter()
            try PropertyScan(checking: properties).write(
                properties, removingHeaders: CollectionOfOne(name), into: &kept)
            return (Bytes(copying: exchange), Bytes(copying: key), kept.take())
        }
        exchange.withUnsafeBytes { exchange in
            key.withUnsafeBytes { begin(exchange: exchange, routingKey: $0, furtherKeys: furtherKeys) }
        }
        properties.withUnsafeBytes { finish(properties: $0) }
    }

    package borrowing func withUnsafeBytes<R, E: Error>(
        _ body: (UnsafeRawBufferPointer) throws(E) -> R
    ) throws(E) -> R {
        try writer.withUnsafeBytes(body)
    }

    /// Version, exchange and key.
    package borrowing func withAddress<R, E: Error>(
        _ body: (UnsafeRawBufferPointer) throws(E) -> R
    ) throws(E) -> R {
        let end = addressEnd
        return try writer.withUnsafeBytes { whole throws(E) in
            try body(UnsafeRawBufferPointer(rebasing: whole[0..<end]))
        }
    }

    /// Exchange, key and properties; the head must be finished.
    package borrowing func withParts<R, E: Error>(
        _ body: (
            _ exchange: UnsafeRawBufferPointer, _ routingKey: UnsafeRawBufferPointer,
            _ properties: UnsafeRawBufferPointer
        ) throws(E) -> R
    ) throws(E) -> R {
        let (start, end) = (addressStart, addressEnd)
        return try writer.withUnsafeBytes { whole throws(E) in
            let keyStart = start + Int(whole[start]) + 2
            return try body(
                UnsafeRawBufferPointer(rebasing: whole[start + 1..<keyStart - 1]),
                UnsafeRawBufferPointer(rebasing: whole[keyStart..<end]),
                UnsafeRawBufferPointer(rebasing: whole[min(end + 4, whole.count)...]))
        }
    }

    /// The whole message in bytes of its own.
    package borrowing func message(body: UnsafeRawBufferPointer) -> Bytes {
        var whole = ByteWriter(capacity: writer.count + body.count)
        writer.withUnsafeBytes { whole.write($0) }
        whole.write(body)
        return whole.take()
    }
}
