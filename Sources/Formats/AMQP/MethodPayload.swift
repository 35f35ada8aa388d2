public import Primitives

/// Class and method numbers as one word, in the order of the wire.
public struct MethodID: Hashable, Sendable {
    /// `classID << 16 | methodID`.
    public let rawValue: UInt32

    /// Creates an ID from its 32-bit wire format.
    @inlinable public init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Creates an ID from the two numbers of the specification.
    @inlinable public init(classID: UInt16, methodID: UInt16) {
        self.init(rawValue: UInt32(classID) << 16 | UInt32(methodID))
    }

    /// The class: 10 connection, 20 channel, 40 exchange, 50 queue, 60 basic, 85 confirm, 90 tx.
    @inlinable public var classID: UInt16 { UInt16(truncatingIfNeeded: rawValue >> 16) }
    /// The method within its class.
    @inlinable public var methodID: UInt16 { UInt16(truncatingIfNeeded: rawValue) }

    /// Reads the ID at the start of a method payload, so that hot paths can dispatch before decoding; nil if truncated.
    @inlinable public static func peek(_ payload: UnsafeRawBufferPointer) -> MethodID? {
        guard payload.count >= 4 else { return nil }
        return MethodID(rawValue: UInt32(bigEndian: payload.loadUnaligned(as: UInt32.self)))
    }
}

extension MethodID: CustomStringConvertible {
    /// `60.40`
    public var description: String { "\(classID).\(methodID)" }
}

/// One method's arguments.
public protocol MethodPayload: Hashable, Sendable {
    /// Class and method numbers.
    static var id: MethodID { get }
    /// As written in the specification: `basic.publish`.
    static var name: String { get }
    /// Whether a content header and body follow.
    static var hasContent: Bool { get }
    /// Reads the arguments, after the method's id.
    init(decoding reader: inout ByteReader) throws(DecodingFailure)
    /// Appends the arguments, without the method's id.
    func encodeArguments(into writer: inout ByteWriter)
}

/// A method without arguments.
public protocol EmptyMethodPayload: MethodPayload {
    /// The only value.
    init()
}

extension EmptyMethodPayload {
    /// Reads nothing.
    @inlinable public init(decoding reader: inout ByteReader) throws(DecodingFailure) { self.init() }
    /// Appends nothing.
    @inlinable public func encodeArguments(into writer: inout ByteWriter) {}
}

extension MethodPayload {
    /// False by default. Only the methods that carry a message override it.
    @inlinable public static var hasContent: Bool { false }

    /// Decodes the whole payload of a method frame that is known (by `MethodID.peek`) to be of this method.
    ///
    /// - Throws: 501 for arguments that do not parse or do not fill the payload, 503 for another method.
    @inlinable public init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        guard MethodID.peek(payload) == Self.id else { throw .commandInvalid("not \(Self.name)") }
        do throws(DecodingFailure) {
            var reader = ByteReader(UnsafeRawBufferPointer(rebasing: payload[4...]))
            self = try Self(decoding: &reader)
            guard reader.isAtEnd else { throw .invalid("bytes after the last argument") }
        } catch {
            throw .syntax(error, in: Self.id, name: Self.name)
        }
    }

    /// Appends one whole method frame.
    public func encodeFrame(channel: UInt16, into writer: inout ByteWriter) {
        let start = writer.beginMethodFrame(channel: channel, id: Self.id)
        encodeArguments(into: &writer)
        writer.endFrame(startedAt: start)
    }
}

extension Method {
    /// The class and method numbers.
    public var id: MethodID { type(of: payload).id }
    /// As written in the specification: `basic.publish`.
    public var name: String { type(of: payload).name }
    /// Whether a content header and body follow.
    public var hasContent: Bool { type(of: payload).hasContent }

    /// Appends the arguments, without the method's id.
    public func encodeArguments(into writer: inout ByteWriter) { payload.encodeArguments(into: &writer) }

    /// Decodes the payload of a method frame.
    ///
    /// - Throws: 501 for arguments that do not parse or do not fill the payload, 503 for a method that does not exist.
    public init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        guard let id = MethodID.peek(payload) else {
            throw AMQPError(.frameError, "method frame of \(payload.count) bytes")
        }
        let decoded: Method?
        do throws(DecodingFailure) {
            var reader = ByteReader(UnsafeRawBufferPointer(rebasing: payload[4...]))
            decoded = try Method.decode(id, from: &reader)
            if decoded != nil && !reader.isAtEnd { throw .invalid("bytes after the last argument") }
        } catch {
            throw .syntax(error, in: id, name: "method \(id)")
        }
        guard let decoded else { throw AMQPError(.commandInvalid, "unknown method \(id)", method: id) }
        self = decoded
    }

    /// Appends one whole method frame.
    public func encodeFrame(channel: UInt16, into writer: inout ByteWriter) {
        payload.encodeFrame(channel: channel, into: &writer)
    }
}
