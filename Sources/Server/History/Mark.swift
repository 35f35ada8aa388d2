package import Primitives

/// An event that is shown as an annotation on the charts.
package struct Mark: Hashable, Sendable {
    /// The raw values are part of the wire format.
    package enum Kind: UInt8, Sendable {
        case started, lost
        case alarmRaised, alarmCleared
        case policySet, policyCleared
    }

    /// Seconds since 1970.
    package var time: Int
    package var kind: Kind
    package var node: NodeID?
    /// The virtual host, if the event concerns a policy.
    package var vhost: String
    /// A policy's name, an alarm's resource (`memory` or `disk`), or the minority node that lost contact with `node`.
    package var name: String

    package init(_ kind: Kind, at time: Int, node: NodeID? = nil, vhost: String = "", name: String = "") {
        self.time = time
        self.kind = kind
        self.node = node
        self.vhost = vhost
        self.name = name
    }

    /// Whether both marks concern the same node's liveness, the same alarm or the same policy.
    func concernsSame(as other: Mark) -> Bool {
        kind.rawValue / 2 == other.kind.rawValue / 2 && node == other.node && vhost == other.vhost
            && name == other.name
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(kind.rawValue)
        writer.writeVarint(UInt64(clamping: time))
        writer.writeVarint(node.map { UInt64($0.rawValue) + 1 } ?? 0)
        writer.writeLengthPrefixed(vhost)
        writer.writeLengthPrefixed(name)
    }

    /// Returns nil for a kind that a later release has added.
    init?(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let kind = try reader.read(UInt8.self)
        let time = try reader.readVarint()
        let node = try reader.readVarint()
        let vhost = try reader.readString()
        let name = try reader.readString()
        guard time <= Series.lastTime, node <= UInt64(UInt16.max) + 1 else { throw .invalid("a mark of a history") }
        guard let kind = Kind(rawValue: kind) else { return nil }
        self.init(
            kind, at: Int(time), node: node == 0 ? nil : NodeID(rawValue: UInt16(node - 1)), vhost: vhost, name: name)
    }
}
