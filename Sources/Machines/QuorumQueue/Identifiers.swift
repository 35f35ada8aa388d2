public import Primitives

/// Identifies a session, within which commands are numbered and deduplicated (Raft dissertation, section 6.3).
///
/// A gateway (an event loop that serves clients) numbers its sessions in increasing order. The ID includes the node's
/// incarnation, which grows with each restart, so it is never reused.
public struct SessionID: Hashable, Comparable, Sendable {
    public var gateway: GatewayID
    /// The start count of the node that opened the session. It is needed because a restart may reuse session numbers.
    public var incarnation: Incarnation
    /// The session's number, at most 2⁶² - 1. Each event loop assigns increasing numbers until its node restarts.
    public var number: UInt64

    @inlinable public init(gateway: GatewayID, incarnation: Incarnation, number: UInt64) {
        self.gateway = gateway
        self.incarnation = incarnation
        self.number = number
    }

    @inlinable public static func < (a: SessionID, b: SessionID) -> Bool {
        if a.gateway != b.gateway { return a.gateway < b.gateway }
        return (a.incarnation.rawValue, a.number) < (b.incarnation.rawValue, b.number)
    }
}

/// Identifies a consumer of a session. Consumer 0 holds the messages that the session fetched with `get`.
public struct ConsumerID: Hashable, Comparable, Sendable {
    public var session: SessionID
    /// The consumer's number, which the client side chooses and never reuses within the session.
    public var number: UInt32

    @inlinable public init(session: SessionID, number: UInt32) {
        self.session = session
        self.number = number
    }

    @inlinable public static func < (a: ConsumerID, b: ConsumerID) -> Bool {
        a.session == b.session ? a.number < b.number : a.session < b.session
    }
}

extension SessionID {
    /// Writes node (u16), event loop (u16), incarnation (u32) and number (varint).
    public func encode(into writer: inout ByteWriter) {
        writer.write(gateway.node.rawValue)
        writer.write(gateway.loop)
        writer.write(incarnation.rawValue)
        writer.writeVarint(number)
    }

    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let node = NodeID(try reader.read())
        let loop = try reader.read(UInt16.self)
        let incarnation = Incarnation(try reader.read())
        let number = try reader.readVarint()
        guard number <= CommandLimits.number else { throw .invalid("session number") }
        self.init(gateway: GatewayID(node: node, loop: loop), incarnation: incarnation, number: number)
    }
}

extension ConsumerID {
    /// Writes the session and the number (varint).
    public func encode(into writer: inout ByteWriter) {
        session.encode(into: &writer)
        writer.writeVarint(UInt64(number))
    }

    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let session = try SessionID(decoding: &reader)
        self.init(session: session, number: try reader.readVarint32("consumer number"))
    }
}

extension ByteReader {
    mutating func readVarint32(_ field: String) throws(DecodingFailure) -> UInt32 {
        guard let value = UInt32(exactly: try readVarint()) else { throw .invalid(field) }
        return value
    }
}

extension SessionID: CustomStringConvertible {
    public var description: String { "\(gateway)/\(incarnation)/s\(number)" }
}
extension ConsumerID: CustomStringConvertible {
    public var description: String { "\(session)/c\(number)" }
}
