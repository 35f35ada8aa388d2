import AMQP
public import Primitives

/// Writes the part of a stored message before its body. A publisher reuses one head, so a publish allocates nothing.
public struct EnvelopeHead: ~Copyable {
    @usableFromInline var writer = ByteWriter()
    /// The offset of the exchange's length.
    @usableFromInline var addressStart = 1
    @usableFromInline var addressLimit = 0

    /// Creates an empty head.
    public init() {}

    /// The bytes written so far.
    @inlinable public var count: Int { writer.count }
    /// The length of the origin, the exchange and the routing key, on which the message's route depends.
    @inlinable public var addressEnd: Int { addressLimit }

    /// The format that the head was begun with.
    public var format: MessageFormat {
        writer.withUnsafeBytes { $0.starts(with: [Envelope.escape, Envelope.escape]) ? .amqp10 : .amqp091 }
    }

    /// Starts a message. The exchange and the routing key must have at most 255 bytes each.
    ///
    /// - Parameter deaths: see ``MessageView/deaths``. At most 254 are recorded.
    @inlinable public mutating func begin(
        exchange: UnsafeRawBufferPointer, routingKey: UnsafeRawBufferPointer, deaths: Int = 0,
        extraRoutingKeys: ExtraRoutingKeys? = nil, format: MessageFormat = .amqp091
    ) {
        precondition(exchange.count <= 255 && routingKey.count <= 255 && deaths >= 0)
        writer.removeAll()
        writer.writeEscape(for: format)
        if extraRoutingKeys != nil { writer.write(Envelope.escape) }
        writer.write(Envelope.published + UInt8(min(deaths, 254)))
        if let extraRoutingKeys {
            let keys = extraRoutingKeys.encoded()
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
        addressLimit = writer.count
    }

    /// Completes the head with the property flags and list.
    @inlinable public mutating func finish(properties: UnsafeRawBufferPointer) {
        writer.write(UInt32(properties.count))
        writer.write(properties)
    }

    /// Replaces the contents with a copy of a finished head, and that head's `addressEnd`.
    public mutating func restore(_ head: Bytes, addressEnd: Int) {
        writer.removeAll()
        writer.write(head)
        addressLimit = addressEnd
        addressStart = head.withUnsafeBytes {
            (try? MessageView($0)).map { addressEnd - 2 - $0.exchange.count - $0.routingKey.count } ?? 1
        }
    }

    /// Removes a header from the finished head of a published message. Malformed properties are left unchanged.
    ///
    /// - Parameter extraRoutingKeys: the routing keys of that header that the message's dead letters still need.
    public mutating func removeHeader(_ name: StaticString, keeping extraRoutingKeys: ExtraRoutingKeys?) {
        let parts = withParts { exchange, key, properties -> (Bytes, Bytes, Bytes)? in
            guard let scan = try? PropertyScan(properties) else { return nil }
            var keptProperties = ByteWriter()
            scan.write(properties, removingHeaders: CollectionOfOne(name), into: &keptProperties)
            return (Bytes(copying: exchange), Bytes(copying: key), keptProperties.take())
        }
        guard let (exchange, key, properties) = parts else { return }
        let format = format
        exchange.withUnsafeBytes { exchange in
            key.withUnsafeBytes {
                begin(exchange: exchange, routingKey: $0, extraRoutingKeys: extraRoutingKeys, format: format)
            }
        }
        properties.withUnsafeBytes { finish(properties: $0) }
    }

    /// Passes the bytes written so far to `body`.
    @inlinable public borrowing func withUnsafeBytes<R, E: Error>(
        _ body: (UnsafeRawBufferPointer) throws(E) -> R
    ) throws(E) -> R {
        try writer.withUnsafeBytes(body)
    }

    /// Passes the first `addressEnd` bytes to `body`.
    @inlinable public borrowing func withAddress<R, E: Error>(
        _ body: (UnsafeRawBufferPointer) throws(E) -> R
    ) throws(E) -> R {
        let end = addressLimit
        return try writer.withUnsafeBytes { headBytes throws(E) in
            try body(UnsafeRawBufferPointer(rebasing: headBytes[0..<end]))
        }
    }

    /// Passes the exchange, the routing key and the properties of a finished head to `body`.
    @inlinable public borrowing func withParts<R, E: Error>(
        _ body: (
            _ exchange: UnsafeRawBufferPointer, _ routingKey: UnsafeRawBufferPointer,
            _ properties: UnsafeRawBufferPointer
        ) throws(E) -> R
    ) throws(E) -> R {
        let (start, end) = (addressStart, addressLimit)
        return try writer.withUnsafeBytes { headBytes throws(E) in
            let keyStart = start + Int(headBytes[start]) + 2
            return try body(
                UnsafeRawBufferPointer(rebasing: headBytes[start + 1..<keyStart - 1]),
                UnsafeRawBufferPointer(rebasing: headBytes[keyStart..<end]),
                UnsafeRawBufferPointer(rebasing: headBytes[min(end + 4, headBytes.count)...]))
        }
    }

    /// A copy of the finished head, followed by `body`.
    public borrowing func message(body: UnsafeRawBufferPointer) -> Bytes {
        var headBytes = ByteWriter(capacity: writer.count + body.count)
        writer.withUnsafeBytes { headBytes.write($0) }
        headBytes.write(body)
        return headBytes.take()
    }
}
