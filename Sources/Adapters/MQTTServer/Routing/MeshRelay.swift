import Gateway
import MQTTStore
import NodeTypes
import Primitives
import Topology

/// Carries the mesh's frames through a third node while the peer link of two nodes is cut. Two nodes that each reach a
/// majority have a neighbour in common.
final class MeshRelay {
    /// A frame for this gateway, without its envelope.
    struct Arrival {
        let frame: Bytes
        let sender: NodeID
    }

    /// The first byte of an envelope. A `MeshHeader` begins with a lower value.
    private enum Tag: UInt8 {
        /// To the relay. The envelope names the receiver.
        case request = 64
        /// From the relay. The envelope names the sender.
        case forwarded
    }

    private struct Route {
        var relay: NodeID
        var heardAt: Instant
        /// When the other node last reported that it has no direct link to this one.
        var relayRequestedAt: Instant?
    }

    /// A relay is given up if no frame has come through it for this long.
    private static let timeout = Interval.milliseconds(500)

    private unowned let gateway: GatewayLoop
    private var routes: [NodeID: Route] = [:]

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    /// - Parameters:
    ///   - payload: begins with its `GatewayPayload`.
    ///   - triesAllRelays: try all other nodes if the receiver is down and no relay is known.
    func send(_ payload: Bytes, to gatewayID: GatewayID, triesAllRelays: Bool) {
        if let relay = relay(to: gatewayID.node) { return send(payload, to: gatewayID, through: relay) }
        gateway.node.sendToGateway(gatewayID, payload)
        guard triesAllRelays, !gateway.node.isUp(gatewayID.node) else { return }
        for node in gateway.node.members where node != gateway.id.node && gateway.node.isUp(node) {
            send(payload, to: gatewayID, through: node)
        }
    }

    private func relay(to node: NodeID) -> NodeID? {
        guard !routes.isEmpty, let route = routes[node], isRecent(route.heardAt), gateway.node.isUp(route.relay),
            !gateway.node.isUp(node) || route.relayRequestedAt.map(isRecent) == true
        else { return nil }
        return route.relay
    }

    private func isRecent(_ time: Instant) -> Bool { gateway.now < time + MeshRelay.timeout }

    private func send(_ payload: Bytes, to gatewayID: GatewayID, through relay: NodeID) {
        let envelope = wrap(
            payload[1..<payload.count], .request, naming: gatewayID, asksForRelay: !gateway.node.isUp(gatewayID.node))
        gateway.node.sendToGateway(GatewayID(node: relay, loop: 0), envelope)
    }

    private func wrap(_ frame: Bytes, _ tag: Tag, naming gatewayID: GatewayID, asksForRelay: Bool) -> Bytes {
        var writer = ByteWriter(capacity: 8 + frame.count)
        writer.write([GatewayPayload.bridge.rawValue, tag.rawValue, asksForRelay ? 1 : 0])
        writer.write(gatewayID.node.rawValue)
        writer.write(gatewayID.loop)
        writer.write(frame)
        return writer.take()
    }

    /// Unwraps or relays a payload, given without its first byte. Returns nil if it was for another node.
    func receive(_ payload: Bytes, from node: NodeID) throws(DecodingFailure) -> Arrival? {
        guard let tag = payload.withUnsafeBytes({ $0.first }).flatMap(Tag.init) else {
            return Arrival(frame: payload, sender: node)
        }
        let (asksForRelay, other, start) = try payload.decode { reader throws(DecodingFailure) in
            _ = try reader.read(UInt8.self)
            let asks = try reader.read(UInt8.self) != 0
            return (asks, GatewayID(node: NodeID(try reader.read()), loop: try reader.read()), reader.offset)
        }
        guard other.node != gateway.id.node, gateway.node.members.contains(other.node) else { return nil }
        let frame = payload[start..<payload.count]
        guard tag == .forwarded else {
            guard gateway.node.isUp(other.node) else { return nil }
            let sender = GatewayID(node: node, loop: 0)
            gateway.node.sendToGateway(other, wrap(frame, .forwarded, naming: sender, asksForRelay: asksForRelay))
            return nil
        }
        // Stay with one relay, so that the batches arrive in order.
        var route = routes[other.node] ?? Route(relay: node, heardAt: gateway.now)
        if relay(to: other.node) ?? node == node {
            route.relay = node
            route.heardAt = gateway.now
        }
        if asksForRelay { route.relayRequestedAt = gateway.now }
        routes[other.node] = route
        return Arrival(frame: frame, sender: other.node)
    }
}
