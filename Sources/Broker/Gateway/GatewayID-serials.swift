import Primitives

/// The serial numbers of connections, channels and requests are unique within one incarnation of a node. Each encodes
/// the event loop that issued it, so that a response can be routed to that loop.
extension GatewayID {
    /// The most event loops of a node. The loop index is the only part of a serial number that other nodes interpret.
    package static let limit = 1 << 8
    private static let shift: UInt64 = 48

    /// The event loop that issued a serial number.
    init(of serial: UInt64, on node: NodeID) {
        self.init(node: node, loop: UInt16(UInt8(truncatingIfNeeded: serial >> GatewayID.shift)))
    }

    func serial(_ number: UInt64) -> UInt64 { UInt64(loop) << GatewayID.shift | number }
}
