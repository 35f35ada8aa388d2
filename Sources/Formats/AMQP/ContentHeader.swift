/// The payload of a content header frame, read in place. The buffer must outlive this value.
public struct ContentHeader {
    /// Always 60 (basic), because no other class of 0-9-1 carries content.
    public var classID: UInt16
    /// The total size of the body. It is untrusted: check it against a limit before reserving memory.
    public var bodySize: UInt64
    /// The property flags and list as received. A delivery forwards them without decoding.
    public var properties: UnsafeRawBufferPointer

    /// Splits the payload without parsing the properties; see `PropertyScan`.
    ///
    /// - Throws: 501 if the payload is truncated, 505 for a class other than basic.
    @inlinable public init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        guard payload.count >= 14 else { throw AMQPError(.frameError, "content header of \(payload.count) bytes") }
        classID = UInt16(bigEndian: payload.loadUnaligned(as: UInt16.self))
        guard classID == 60 else {
            throw .unexpectedFrame("expected content header for class 60, got one for class \(classID) instead")
        }
        bodySize = UInt64(bigEndian: payload.loadUnaligned(fromByteOffset: 4, as: UInt64.self))
        properties = UnsafeRawBufferPointer(rebasing: payload[12...])
    }
}

/// Tracks which content frame a channel expects next, from a method with content to the end of its body.
public struct ContentProgress: Hashable, Sendable {
    @usableFromInline enum State: Hashable, Sendable {
        case none
        case header
        case body(remaining: UInt64)
    }

    @usableFromInline var state = State.none

    /// Creates the state in which a method frame is expected.
    @inlinable public init() {}

    /// Whether no content is in progress, so that a method frame may arrive.
    @inlinable public var isIdle: Bool { state == .none }

    /// Records a method frame. `hasContent` means that a content header must follow.
    ///
    /// - Throws: 505 while content is in progress.
    @inlinable public mutating func method(hasContent: Bool) throws(AMQPError) {
        guard state == .none else { throw unexpected }
        if hasContent { state = .header }
    }

    /// Records a header frame. Returns true if the content is complete, because its body is empty.
    ///
    /// - Throws: 505 if no header was expected.
    @inlinable public mutating func header(bodySize: UInt64) throws(AMQPError) -> Bool {
        guard state == .header else { throw unexpected }
        state = bodySize == 0 ? .none : .body(remaining: bodySize)
        return bodySize == 0
    }

    /// - Throws: 505 unless a header frame is expected, so that a misplaced one is refused regardless of its content.
    @inlinable package func expectHeader() throws(AMQPError) { guard state == .header else { throw unexpected } }

    /// Records a body frame of `count` bytes. Returns true if the content is complete.
    ///
    /// - Throws: 505 if no body was expected, 501 if the body exceeds its announced size.
    @inlinable public mutating func body(count: Int) throws(AMQPError) -> Bool {
        guard case .body(let remaining) = state else { throw unexpected }
        guard UInt64(count) <= remaining else { throw .frame("body longer than its header says") }
        state = UInt64(count) == remaining ? .none : .body(remaining: remaining - UInt64(count))
        return state == .none
    }

    /// The 505 error for a frame other than the expected one.
    @usableFromInline var unexpected: AMQPError {
        switch state {
        case .none: .unexpectedFrame("expected method frame, got non method frame instead")
        case .header: .unexpectedFrame("expected content header for class 60, got non content header frame instead")
        case .body: .unexpectedFrame("expected content body, got non content body frame instead")
        }
    }

    /// Discards the content in progress, as when the channel closes.
    @inlinable public mutating func reset() { state = .none }
}
