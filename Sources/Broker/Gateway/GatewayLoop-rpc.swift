package import Primitives
import QuorumQueue
import Topology

/// A management request from one node to another, or its response.
package enum NodeRPC: Sendable {
    case request(UInt64, Bytes)
    case answer(UInt64, Bytes)

    /// The maximum size of a response, in bytes.
    static let limit = 64 << 20
}

struct PendingRPC {
    var node: NodeID
    var deadline: Instant
    var answer: (Bytes?) -> Void
}

// Only a node's main event loop sends and receives these requests.
extension GatewayLoop {
    /// Sends a request to the `onRequest` handler of another node.
    ///
    /// - Parameters:
    ///   - limit: the timeout, which is checked about every 100 ms.
    ///   - answer: gets nil when the other node cannot be reached, runs an older release or does not answer in time.
    package func ask(_ other: NodeID, _ request: Bytes, within limit: Interval, _ answer: @escaping (Bytes?) -> Void) {
        guard node.topology.isEnabled(.nodeQuestions), node.isUp(other) else { return answer(nil) }
        let number = nextNumber()
        messaging.requests[number] = PendingRPC(node: other, deadline: now + limit, answer: answer)
        post(.rpc(.request(number, request)), to: GatewayID(node: other, loop: 0))
    }

    func receive(_ rpc: NodeRPC, from sender: NodeID) {
        switch rpc {
        case .request(let number, let text):
            messaging.onRequest?(text) { [weak self] answer in
                guard let self, answer.count <= NodeRPC.limit else { return }
                post(.rpc(.answer(number, answer)), to: GatewayID(node: sender, loop: 0))
            }
        case .answer(let number, let answer):
            guard messaging.requests[number]?.node == sender else { return }
            messaging.requests.removeValue(forKey: number)?.answer(answer)
        }
    }

    /// Fails the requests that have timed out or were sent to the node `lost`.
    func failRequests(of lost: NodeID? = nil) {
        guard !messaging.requests.isEmpty else { return }
        for (number, request) in messaging.requests.sorted(by: { $0.key < $1.key })
        where request.node == lost || request.deadline <= now {
            messaging.requests[number] = nil
            request.answer(nil)
        }
    }
}
