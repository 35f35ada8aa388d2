package import Primitives
import Topology

/// A management request from one node to another, or its response.
package enum NodeRPC: Sendable {
    case request(UInt64, Bytes)
    case answer(UInt64, Bytes)

    static let limit = 64 << 20
}

/// The management requests between this node and others. Only a node's main event loop sends and receives them.
package final class NodeRequests {
    private struct Request {
        let node: NodeID
        let deadline: Instant
        let answer: (Bytes?) -> Void
    }

    private unowned let gateway: GatewayContext
    private var pending: [UInt64: Request] = [:]
    /// Handles a request from another node. It may call `answer` later, on the event loop.
    package var handler: ((Bytes, _ answer: @escaping (Bytes) -> Void) -> Void)?

    init(_ gateway: GatewayContext) { self.gateway = gateway }

    /// Sends a request to the `handler` of another node.
    ///
    /// - Parameters:
    ///   - limit: the timeout, which is checked about every 100 ms.
    ///   - answer: gets nil when the other node cannot be reached or does not answer in time.
    package func ask(_ other: NodeID, _ request: Bytes, within limit: Interval, _ answer: @escaping (Bytes?) -> Void) {
        guard gateway.node.isUp(other) else { return answer(nil) }
        let number = gateway.nextNumber()
        pending[number] = Request(node: other, deadline: gateway.now + limit, answer: answer)
        gateway.messaging.post(.rpc(.request(number, request)), to: GatewayID(node: other, loop: 0))
    }

    func receive(_ rpc: NodeRPC, from sender: NodeID) {
        switch rpc {
        case .request(let number, let payload):
            // While this node is starting, an empty answer fails the request without making the sender wait.
            let handler = handler ?? { _, answer in answer(Bytes()) }
            handler(payload) { [weak gateway] answer in
                guard answer.count <= NodeRPC.limit else { return }
                gateway?.messaging.post(.rpc(.answer(number, answer)), to: GatewayID(node: sender, loop: 0))
            }
        case .answer(let number, let answer):
            guard pending[number]?.node == sender else { return }
            pending.removeValue(forKey: number)?.answer(answer)
        }
    }

    func fail(sentTo lostNode: NodeID? = nil) {
        guard !pending.isEmpty else { return }
        for (number, request) in pending.sorted(by: { $0.key < $1.key })
        where request.node == lostNode || request.deadline <= gateway.now {
            pending[number] = nil
            request.answer(nil)
        }
    }
}
