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

    /// The first byte of an envelope. A `MeshHeader` begins with a lower one.
    private enum Tag: UInt8 {
        /// To the relay. The envelope names the receiver.
        case request = 64
        /// From the relay. The envelope names the sender.
        case forwarded
    }

    private struct Route {
        var relay: NodeID
        var heardAt: Instant
        /// When the other node last said that it does not hear this one directly.
        var askedAt: Instant?
    }

    /// A relay is given up if no frame has come through it for this long.
    private static let timeout = Interval.milliseconds(500)

    private unowned let broker: GatewayLoop
    private var routes: [NodeID: Route] = [:]

    init(_ broker: GatewayLoop) { self.broker = broker }

    var isEnabled: Bool { broker.node.topology.isEnabled(.mqttStore2) }

    /// - Parameters:
    ///   - payload: begins with its `GatewayPayload`.
    ///   - searches: try all other nodes if the receiver is down and no relay is known.
    func send(_ payload: Bytes, to gateway: GatewayID, searches: Bool) {
        if let relay = relay(to: gateway.node) { return send(payload, to: gateway, through: relay) }
        broker.node.sendToGateway(gateway, payload)
        guard searches, !broker.node.isUp(gateway.node), isEnabled else { return }
        for node in broker.node.members where node != broker.gateway.node && broker.node.isUp(node) {
            send(payload, to: gateway, through: node)
        }
    }

    private func relay(to node: NodeID) -> NodeID? {
        guard !routes.isEmpty, let route = routes[node], isRecent(route.heardAt), broker.node.isUp(route.relay),
            !broker.node.isUp(node) || route.askedAt.map(isRecent) == true
        else { return nil }
        return route.relay
    }

    private func isRecent(_ time: Instant) -> Bool { broker.now < time + MeshRelay.timeout }

    private func send(_ payload: Bytes, to gateway: GatewayID, through relay: NodeID) {
        let envelope = wrap(
            payload[1..<payload.count], .request, naming: gateway, asksForRelay: !broker.node.isUp(gateway.node))
        broker.node.sendToGateway(GatewayID(node: relay, loop: 0), envelope)
    }

    private func wrap(_ frame: Bytes, _ tag: Tag, naming gateway: GatewayID, asksForRelay: Bool) -> Bytes {
        var writer = ByteWriter(capacity: 8 + frame.count)
        writer.write([GatewayPayload.bridge.rawValue, tag.rawValue, asksForRelay ? 1 : 0])
        writer.write(gateway.node.rawValue)
        writer.write(gateway.loop)
        writer.write(frame)
        return writer.take()
    }

    /// Takes a payload without its first byte. Returns nil if it was for another node.
    func receive(_ payload: Bytes, from node: NodeID) throws(DecodingFailure) -> Arrival? {
        guard let tag = payload.withUnsafeBytes({ $0.first }).flatMap(Tag.init) else {
            return Arrival(frame: payload, sender: node)
        }
        let (asksForRelay, other, start) = try payload.decode { reader throws(DecodingFailure) in
            _ = try reader.read(UInt8.self)
            let asks = try reader.read(UInt8.self) != 0
            return (asks, GatewayID(node: NodeID(try reader.read()), loop: try reader.read()), reader.offset)
        }
        guard other.node != broker.gateway.node, broker.node.members.contains(other.node) else { return nil }
        let frame = payload[start..<payload.count]
        guard tag == .forwarded else {
            guard broker.node.isUp(other.node) else { return nil }
            let sender = GatewayID(node: node, loop: 0)
            broker.node.sendToGateway(other, wrap(frame, .forwarded, naming: sender, asksForRelay: asksForRelay))
            return nil
        }
        // Keeping to one relay keeps the batches in order.
        var route = routes[other.node] ?? Route(relay: node, heardAt: broker.now)
        if relay(to: other.node) ?? node == node {
            route.relay = node
            route.heardAt = broker.now
        }
        if asksForRelay { route.askedAt = broker.now }
        routes[other.node] = route
        return Arrival(frame: frame, sender: other.node)
    }
}
