/// Identifies a gateway: one event loop of one node, which serves clients.
public struct GatewayID: Hashable, Comparable, Sendable {
    /// The node. No node has the number 0, which is reserved for sessions that belong to a queue instead of a client.
    public var node: NodeID
    /// The event loop's number within the node.
    public var loop: UInt16

    /// Creates the ID of a node's event loop.
    @inlinable public init(node: NodeID, loop: UInt16) {
        self.node = node
        self.loop = loop
    }

    /// Orders by node, then by event loop.
    @inlinable public static func < (a: GatewayID, b: GatewayID) -> Bool {
        (a.node.rawValue, a.loop) < (b.node.rawValue, b.loop)
    }
}

extension GatewayID: CustomStringConvertible {
    /// Such as `n1.0`.
    public var description: String { "\(node).\(loop)" }
}
