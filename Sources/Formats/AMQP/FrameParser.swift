/// The frame types. Any other type octet is a frame error.
public enum FrameType: UInt8, Hashable, Sendable {
    /// A method and its arguments.
    case method = 1
    /// A content header: class, body size, properties.
    case header = 2
    /// A part of a content body.
    case body = 3
    /// An empty frame on channel 0 that shows that the peer is alive.
    case heartbeat = 8
}

/// A complete frame in a buffer. The payload is not copied.
public struct Frame: Hashable, Sendable {
    /// The frame type.
    public var type: FrameType
    /// The channel number; 0 for the connection itself.
    public var channel: UInt16
    /// The offsets of the payload in the parsed buffer.
    public var payload: Range<Int>

    /// Creates a frame with the payload at these offsets.
    @inlinable public init(type: FrameType, channel: UInt16, payload: Range<Int>) {
        self.type = type
        self.channel = channel
        self.payload = payload
    }
}

/// Sizes and octets of the framing layer.
public enum FrameFormat {
    /// Octets of a frame besides its payload: type, channel, size, end.
    public static let overhead = 8
    /// Octets before the payload.
    public static let headerLength = 7
    /// The last octet of every frame.
    public static let endOctet: UInt8 = 0xCE
    /// The frame size that every peer must accept, and the limit until `connection.tune-ok` (`initial_frame_max`).
    public static let minimumMaximumSize: UInt32 = 8192
    /// A complete heartbeat frame.
    public static let heartbeat: [UInt8] = [FrameType.heartbeat.rawValue, 0, 0, 0, 0, 0, 0, endOctet]
}

/// Finds complete frames in the caller's buffer without copying them. That buffer never needs to hold more than
/// `maximumFrameSize` plus eight bytes, because a larger frame is refused as soon as its header arrives.
public struct FrameParser: Hashable, Sendable {
    /// The negotiated `frame_max`; 0 means no limit. The specification includes the header and end octet in it, but
    /// some clients (AMQPStorm) fill the payload alone up to it, and RabbitMQ accepts that.
    public var maximumFrameSize: UInt32 {
        didSet { if maximumFrameSize == 0 { maximumFrameSize = .max } }
    }

    /// Creates a parser, by default with the limit that applies before `connection.tune-ok`.
    public init(maximumFrameSize: UInt32 = FrameFormat.minimumMaximumSize) {
        self.maximumFrameSize = maximumFrameSize == 0 ? .max : maximumFrameSize
    }

    /// Returns the frame at `offset` and advances `offset` past it. Returns nil, without advancing, if the frame is
    /// incomplete.
    ///
    /// - Throws: 501 for an unknown type, a size beyond the limit, a wrong end octet or a non-empty heartbeat; 505 for
    ///   a heartbeat on a channel other than 0.
    @inlinable @inline(__always) public func next(
        _ buffer: UnsafeRawBufferPointer, at offset: inout Int
    ) throws(AMQPError) -> Frame? {
        let available = buffer.count - offset
        guard available >= FrameFormat.headerLength else {
            if available > 0 { _ = try FrameParser.type(buffer[offset]) }
            return nil
        }
        let type = try FrameParser.type(buffer[offset])
        let channel = UInt16(bigEndian: buffer.loadUnaligned(fromByteOffset: offset + 1, as: UInt16.self))
        let size = UInt32(bigEndian: buffer.loadUnaligned(fromByteOffset: offset + 3, as: UInt32.self))
        guard size <= maximumFrameSize else { throw tooLarge(size) }
        guard available >= Int(size) + FrameFormat.overhead else { return nil }
        let start = offset + FrameFormat.headerLength
        let end = start + Int(size)
        guard buffer[end] == FrameFormat.endOctet, type != .heartbeat || (size == 0 && channel == 0) else {
            throw FrameParser.malformed(type, channel: channel, size: size, end: buffer[end])
        }
        offset = end + 1
        return Frame(type: type, channel: channel, payload: start..<end)
    }

    @inlinable static func type(_ octet: UInt8) throws(AMQPError) -> FrameType {
        guard let type = FrameType(rawValue: octet) else { throw unknown(octet) }
        return type
    }

    // Errors are built in separate functions, so that `next` is small enough to be inlined.

    @usableFromInline static func unknown(_ type: UInt8) -> AMQPError { .frame("frame of unknown type \(type)") }

    @usableFromInline func tooLarge(_ size: UInt32) -> AMQPError {
        .frame("frame of \(UInt64(size) + 8) bytes, frame_max is \(maximumFrameSize)")
    }

    @usableFromInline static func malformed(_ type: FrameType, channel: UInt16, size: UInt32, end: UInt8) -> AMQPError {
        guard end != FrameFormat.endOctet else {
            return size == 0
                ? .unexpectedFrame("heartbeat on channel \(channel)") : .frame("heartbeat of \(size) bytes")
        }
        return .frame("type \(type.rawValue), \(size) bytes: it ends with \(end), not \(FrameFormat.endOctet)")
    }
}
