public import Primitives

/// Identifies a session, within which commands are numbered and deduplicated (Raft dissertation, section 6.3).
///
/// A gateway assigns increasing numbers within an incarnation of its node, so an ID is never reused.
public struct SessionID: Hashable, Comparable, Sendable {
    /// The gateway that opened the session.
    public var gateway: GatewayID
    /// The incarnation of the gateway's node. Session numbers may restart in each incarnation.
    public var incarnation: Incarnation
    /// Increases per gateway and incarnation; at most 2⁶² - 1.
    public var number: UInt64

    /// The session with this number.
    @inlinable public init(gateway: GatewayID, incarnation: Incarnation, number: UInt64) {
        self.gateway = gateway
        self.incarnation = incarnation
        self.number = number
    }

    /// By gateway, incarnation and number: the order in which a gateway opened them.
    @inlinable public static func < (a: SessionID, b: SessionID) -> Bool {
        if a.gateway != b.gateway { return a.gateway < b.gateway }
        return (a.incarnation.rawValue, a.number) < (b.incarnation.rawValue, b.number)
    }
}

/// Identifies a consumer of a session. Consumer 0 holds the messages that the session fetched with `get`.
public struct ConsumerID: Hashable, Comparable, Sendable {
    /// The session that attached it.
    public var session: SessionID
    /// Chosen by the gateway, and never reused within the session.
    public var number: UInt32

    /// The consumer with this number.
    @inlinable public init(session: SessionID, number: UInt32) {
        self.session = session
        self.number = number
    }

    /// By session, then number.
    @inlinable public static func < (a: ConsumerID, b: ConsumerID) -> Bool {
        a.session == b.session ? a.number < b.number : a.session < b.session
    }
}

extension SessionID {
    /// Writes node (u16), shard (u16), incarnation (u32) and number (varint).
    public func encode(into writer: inout ByteWriter) {
        writer.write(gateway.node.rawValue)
        writer.write(gateway.loop)
        writer.write(incarnation.rawValue)
        writer.writeVarint(number)
    }

    /// - Throws: when the bytes end early or the number is out of bounds.
    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let node = NodeID(try reader.read())
        let shard = try reader.read(UInt16.self)
        let incarnation = Incarnation(try reader.read())
        let number = try reader.readVarint()
        guard number <= CommandLimits.number else { throw .invalid("session number") }
        self.init(gateway: GatewayID(node: node, loop: shard), incarnation: incarnation, number: number)
    }
}

extension ConsumerID {
    /// Writes the session and the number (varint).
    public func encode(into writer: inout ByteWriter) {
        session.encode(into: &writer)
        writer.writeVarint(UInt64(number))
    }

    /// - Throws: when the bytes end early or a number is out of bounds.
    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let session = try SessionID(decoding: &reader)
        self.init(session: session, number: try reader.readVarint32("consumer number"))
    }
}

extension ByteReader {
    /// A varint that must fit 32 bits.
    mutating func readVarint32(_ field: String) throws(DecodingFailure) -> UInt32 {
        guard let value = UInt32(exactly: try readVarint()) else { throw .invalid(field) }
        return value
    }
}

extension SessionID: CustomStringConvertible {
    /// Such as `n1.0/inc1/s1`.
    public var description: String { "\(gateway)/\(incarnation)/s\(number)" }
}
extension ConsumerID: CustomStringConvertible {
    /// Such as `n1.0/inc1/s1/c1`.
    public var description: String { "\(session)/c\(number)" }
}
