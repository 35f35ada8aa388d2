import HashTreeCollections
import Primitives

/// The precondition of a compare-and-swap. If it fails, the outcome is `stale` and the proposer rebuilds the change.
package enum TopologyPrecondition: Hashable, Sendable {
    /// The members of a queue, by its id and `QueueRecord.membershipRevision`.
    case queueMembers(UInt64, revision: UInt64)
    /// The expected value of a global parameter; nil if it must not exist.
    case parameter(name: String, TopologyValue?)
    /// The expected record of a virtual host; nil if it must not exist.
    case virtualHost(name: String, VirtualHostRecord?)
}

extension TopologyState {
    func holds(_ condition: TopologyPrecondition) -> Bool {
        switch condition {
        case .queueMembers(let id, let revision): queue(id: id)?.membershipRevision == revision
        case .parameter(let name, let value): parameters[Bytes(name)]?.value == value
        case .virtualHost(let name, let record): hosts[Bytes(name)]?.record == record
        }
    }
}

extension TopologyPrecondition {
    func encode(into writer: inout ByteWriter) {
        switch self {
        case .queueMembers(let id, let revision):
            writer.write(UInt8(1))
            writer.write(id)
            writer.write(revision)
        case .parameter(let name, let value):
            writer.write(UInt8(2))
            writer.writeLengthPrefixed(name)
            writer.write(flag: value != nil)
            if let value { writer.write(value: value) }
        case .virtualHost(let name, let record):
            writer.write(UInt8(3))
            writer.writeLengthPrefixed(name)
            writer.write(flag: record != nil)
            record?.encode(into: &writer)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .queueMembers(try reader.read(), revision: try reader.read())
        case 2:
            let name = try reader.readText()
            let value: TopologyValue? = try reader.readFlag() ? try reader.readValue() : nil
            self = .parameter(name: name, value)
        case 3:
            let name = try reader.readText()
            let record: VirtualHostRecord? = try reader.readFlag() ? try VirtualHostRecord(decoding: &reader) : nil
            self = .virtualHost(name: name, record)
        default: throw .invalid("basis")
        }
    }
}
