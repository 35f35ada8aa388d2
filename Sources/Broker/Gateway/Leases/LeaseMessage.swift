import NodeTypes
package import Primitives

/// A message of the ``MetadataLease`` protocol.
///
/// The payload is the byte `GatewayPayload.lease`, a kind byte, and the fields in little-endian order. Further bytes
/// are ignored, so that a later release can add fields.
package enum LeaseMessage: Equatable, Sendable {
    /// Identifies a request by the requester's process and monotonic clock. A lease runs from this time.
    package struct RequestID: Equatable, Sendable {
        var incarnation: Incarnation
        var time: Instant
        var duration: Interval
    }

    /// Asks for a grant, and reports how far the sender has applied the metadata and cleared its barriers.
    case request(RequestID, applied: LogIndex, cleared: LogIndex, suspectsReceiver: Bool)
    /// A grant that is valid once its receiver has applied the metadata up to `barrier`. While it lasts, the grantor
    /// clears no barrier after `skipped` until the receiver has reported applying it.
    case grant(RequestID, barrier: LogIndex, skipped: LogIndex)

    package static func isLeaseMessage(_ payload: Bytes) -> Bool {
        !payload.isEmpty && payload[0] == GatewayPayload.lease.rawValue
    }

    package func encoded() -> Bytes {
        var writer = ByteWriter(capacity: 40)
        func begin(kind: UInt8, _ requestID: RequestID, _ index: LogIndex) {
            writer.write(GatewayPayload.lease.rawValue)
            writer.write(kind)
            writer.write(requestID.incarnation.rawValue)
            writer.write(requestID.time.nanoseconds)
            writer.write(index.rawValue)
        }
        switch self {
        case .request(let requestID, let applied, let cleared, let suspectsReceiver):
            begin(kind: 1, requestID, applied)
            writer.write(cleared.rawValue)
            writer.write(UInt8(suspectsReceiver ? 1 : 0))
            writer.write(requestID.duration.nanoseconds)
        case .grant(let requestID, let barrier, let skipped):
            begin(kind: 2, requestID, barrier)
            writer.write(requestID.duration.nanoseconds)
            writer.write(skipped.rawValue)
        }
        return writer.take()
    }

    package init(decoding payload: Bytes) throws(DecodingFailure) {
        self = try payload.withUnsafeBytes { buffer throws(DecodingFailure) -> LeaseMessage in
            var reader = ByteReader(buffer)
            guard try reader.read(UInt8.self) == GatewayPayload.lease.rawValue else { throw .invalid("lease message") }
            let kind = try reader.read(UInt8.self)
            var requestID = RequestID(
                incarnation: Incarnation(try reader.read()), time: Instant(nanoseconds: try reader.read()),
                duration: MetadataLease.longestDuration)
            let index = LogIndex(try reader.read())
            switch kind {
            case 1:
                let cleared = LogIndex(try reader.read())
                let suspectsReceiver = try reader.read(UInt8.self) != 0
                requestID.duration = min(requestID.duration, Interval(nanoseconds: try reader.read()))
                return .request(requestID, applied: index, cleared: cleared, suspectsReceiver: suspectsReceiver)
            case 2:
                requestID.duration = min(requestID.duration, Interval(nanoseconds: try reader.read()))
                return .grant(requestID, barrier: index, skipped: LogIndex(try reader.read()))
            default: throw .invalid("lease message kind")
            }
        }
    }
}
