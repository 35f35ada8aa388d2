package import Primitives

/// An entity for which a time series is recorded.
///
/// A subject is encoded as its kind, a varint, followed by its identity. The identity of every kind after 5 must be one
/// length-prefixed byte string, so that a node that does not know the kind can skip it.
package enum Subject: Hashable, Sendable {
    case cluster
    case node(NodeID)
    case queue(GroupID)
    case exchange(vhost: Bytes, name: Bytes)
    /// Identified by name. Only the connection's node keeps this series, as the connection cannot outlive that node.
    case connection(String)
    case virtualHost(Bytes)

    var isNode: Bool { if case .node = self { true } else { false } }

    /// Whether to record a point. A node always gets one, because a gap in its series means a missing report.
    func needsPoint(for readings: Readings, after previous: Readings) -> Bool {
        isNode || readings.hasCounts || !readings.hasSameGauges(as: previous)
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .cluster: writer.writeVarint(0)
        case .node(let node):
            writer.writeVarint(1)
            writer.write(node.rawValue)
        case .queue(let group):
            writer.writeVarint(2)
            writer.writeVarint(group.rawValue)
        case .exchange(let vhost, let name):
            writer.writeVarint(3)
            writer.writeLengthPrefixed(vhost)
            writer.writeLengthPrefixed(name)
        case .connection(let name):
            writer.writeVarint(4)
            writer.writeLengthPrefixed(name)
        case .virtualHost(let name):
            writer.writeVarint(5)
            writer.writeLengthPrefixed(name)
        }
    }

    /// Returns nil for a kind that a later release has added.
    init?(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.readVarint() {
        case 0: self = .cluster
        case 1: self = .node(NodeID(rawValue: try reader.read(UInt16.self)))
        case 2: self = .queue(GroupID(rawValue: try reader.readVarint()))
        case 3:
            let vhost = Bytes(copying: try reader.readLengthPrefixed(limit: 1 << 16))
            self = .exchange(vhost: vhost, name: Bytes(copying: try reader.readLengthPrefixed(limit: 1 << 16)))
        case 4: self = .connection(try reader.readString())
        case 5: self = .virtualHost(Bytes(copying: try reader.readLengthPrefixed(limit: 1 << 16)))
        default:
            _ = try reader.readLengthPrefixed(limit: 1 << 17)
            return nil
        }
    }
}
