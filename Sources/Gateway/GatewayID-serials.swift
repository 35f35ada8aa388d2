import Primitives
import QuorumQueue

/// Numbers that are unique on a node in one incarnation of it (of connections, channels, requests) say which of its
/// event loops gave them out, so that an answer finds the way back.
extension GatewayID {
    /// Event loops that a node may have; their number is all that is read from another node's serial numbers.
    package static let limit = 1 << 8
    private static let shift: UInt64 = 48

    /// The event loop that gave out a serial number.
    init(of serial: UInt64, on node: NodeID) {
        self.init(node: node, shard: UInt16(UInt8(truncatingIfNeeded: serial >> GatewayID.shift)))
    }

    /// The serial number made of a number of this loop's own.
    func serial(_ number: UInt64) -> UInt64 { UInt64(shard) << GatewayID.shift | number }
}
