import Networking

/// Sends a request to several nodes in turn, and uses the first response.
///
/// A node that refuses the connection is skipped. If a node accepts but stays silent, the next node is asked too,
/// because a slow node cannot be told from a stalled one.
struct HedgedRequest: Sendable {
    var sendRequest: @Sendable (NodeAddress) async throws(HTTPExchangeFailure) -> HTTPResponse
    /// The delay before the next node is also asked. Nil for a non-idempotent request, which goes only to the first
    /// node that accepts the connection.
    var hedgeDelay: Duration?
    /// Called with the nodes that have not answered after `silenceDelay`.
    var onSilence: (@Sendable ([NodeAddress]) -> Void)?

    enum Outcome: Sendable {
        /// - Parameter mayBeRepeated: whether another node may also have executed the request.
        case answered(NodeAddress, HTTPResponse, mayBeRepeated: Bool)
        /// Why each node did not answer.
        case failed([String])
    }

    private enum Event: Sendable {
        case answered(NodeAddress, HTTPResponse)
        case failed(NodeAddress, HTTPExchangeFailure)
        /// The node at this index has not answered in time.
        case hedgeDelayElapsed(Int)
        case silent
    }

    private static let silenceDelay = Duration.seconds(5)

    func run(_ nodes: [NodeAddress]) async -> Outcome {
        await withTaskGroup(of: Event.self) { group in
            defer { group.cancelAll() }
            if onSilence != nil {
                group.addTask { await HedgedRequest.eventAfter(HedgedRequest.silenceDelay, .silent) }
            }
            var sentCount = 0
            var pendingNodes: [NodeAddress] = []
            var reasons: [String] = []
            var mayHaveExecuted = false
            var isNextDue = true
            while true {
                if isNextDue, sentCount < nodes.count {
                    let node = nodes[sentCount]
                    sentCount += 1
                    pendingNodes.append(node)
                    group.addTask { await event(of: node) }
                    if let hedgeDelay {
                        group.addTask { [sentCount] in
                            await HedgedRequest.eventAfter(hedgeDelay, .hedgeDelayElapsed(sentCount))
                        }
                    }
                }
                isNextDue = false
                guard !pendingNodes.isEmpty, let event = await group.next() else { return .failed(reasons) }
                switch event {
                case .answered(let node, let answer):
                    return .answered(node, answer, mayBeRepeated: mayHaveExecuted || pendingNodes.count > 1)
                case .failed(let node, let failure):
                    pendingNodes.removeAll { $0 == node }
                    reasons.append("\(node) \(failure)")
                    if failure.mayHaveExecuted {
                        guard hedgeDelay != nil else { return .failed(reasons) }
                        mayHaveExecuted = true
                    }
                    isNextDue = true
                case .hedgeDelayElapsed(let index): isNextDue = index == sentCount
                case .silent: onSilence?(pendingNodes)
                }
            }
        }
    }

    private func event(of node: NodeAddress) async -> Event {
        do throws(HTTPExchangeFailure) {
            return .answered(node, try await sendRequest(node))
        } catch {
            return .failed(node, error)
        }
    }

    private static func eventAfter(_ time: Duration, _ event: Event) async -> Event {
        try? await Task.sleep(for: time)
        return event
    }
}
