package import Primitives
import QuorumQueue
import Topology

/// A management request from one node to another, or its response.
package enum NodeQuestion: Sendable {
    case question(UInt64, Bytes)
    case answer(UInt64, Bytes)

    /// The maximum size of a response, in bytes.
    static let limit = 64 << 20
}

/// A request that awaits its response.
struct OpenQuestion {
    var node: NodeID
    var deadline: Instant
    var answer: (Bytes?) -> Void
}

// Only a node's main event loop sends and receives these requests.
extension BrokerLoop {
    /// Sends a request to the `onQuestion` handler of another node.
    ///
    /// - Parameters:
    ///   - limit: the timeout, which is checked about every 100 ms.
    ///   - answer: gets nil when the other node cannot be reached, runs an older release or does not answer in time.
    package func ask(_ other: NodeID, _ question: Bytes, within limit: Interval, _ answer: @escaping (Bytes?) -> Void) {
        guard node.topology.isEnabled(.nodeQuestions), node.isUp(other) else { return answer(nil) }
        let number = nextNumber()
        mail.questions[number] = OpenQuestion(node: other, deadline: now + limit, answer: answer)
        post(.question(.question(number, question)), to: GatewayID(node: other, loop: 0))
    }

    func take(_ question: NodeQuestion, from sender: NodeID) {
        switch question {
        case .question(let number, let text):
            mail.onQuestion?(text) { [weak self] answer in
                guard let self, answer.count <= NodeQuestion.limit else { return }
                post(.question(.answer(number, answer)), to: GatewayID(node: sender, loop: 0))
            }
        case .answer(let number, let answer):
            guard mail.questions[number]?.node == sender else { return }
            mail.questions.removeValue(forKey: number)?.answer(answer)
        }
    }

    /// Fails the requests that have timed out or were sent to the node `lost`.
    func endQuestions(of lost: NodeID? = nil) {
        guard !mail.questions.isEmpty else { return }
        for (number, question) in mail.questions.sorted(by: { $0.key < $1.key })
        where question.node == lost || question.deadline <= now {
            mail.questions[number] = nil
            question.answer(nil)
        }
    }
}
