import NodeTypes
import Primitives
import Topology

/// Finds out whether a stream has a consumer on any node. Only a consumer's own event loop knows of it, so each node
/// passes the question from loop to loop, until one has a consumer or is the last.
final class StreamConsumerSearch {
    /// Messages between gateways can be lost, so a search that has no result after this time starts again.
    private static let timeout = Interval.seconds(1)

    private struct Search {
        var unanswered: Set<NodeID>
        let answer: (Bool) -> Void
    }

    private unowned let gateway: GatewayContext
    private var searches: [UInt64: Search] = [:]

    init(_ gateway: GatewayContext) { self.gateway = gateway }

    /// Asks all nodes that are up. Requires the feature `streamConsumerQueries`.
    func findConsumer(of stream: GroupID, while isAwaited: @escaping () -> Bool, _ answer: @escaping (Bool) -> Void) {
        let nodes = Set(gateway.node.members.filter(gateway.node.isUp) + [gateway.id.node])
        let number = gateway.randomNumber()
        searches[number] = Search(unanswered: nodes) { if isAwaited() { answer($0) } }
        for node in nodes.sorted() {
            gateway.messaging.post(
                .consumerQuery(number, of: stream, from: gateway.id), to: GatewayID(node: node, loop: 0))
        }
        gateway.node.schedule(after: Self.timeout) { [weak self] in
            guard let self, searches.removeValue(forKey: number) != nil, isAwaited() else { return }
            findConsumer(of: stream, while: isAwaited, answer)
        }
    }

    func receiveQuery(_ number: UInt64, of stream: GroupID, from origin: GatewayID, isFound: Bool) {
        let next = GatewayID(node: gateway.id.node, loop: gateway.id.loop + 1)
        if isFound || Int(next.loop) >= gateway.configuration.eventLoops {
            gateway.messaging.post(.consumerAnswer(number, isFound: isFound), to: origin)
        } else {
            gateway.messaging.post(.consumerQuery(number, of: stream, from: origin), to: next)
        }
    }

    func receiveAnswer(_ number: UInt64, isFound: Bool, from node: NodeID) {
        searches[number]?.unanswered.remove(node)
        guard isFound || searches[number]?.unanswered.isEmpty == true else { return }
        searches.removeValue(forKey: number)?.answer(isFound)
    }
}
