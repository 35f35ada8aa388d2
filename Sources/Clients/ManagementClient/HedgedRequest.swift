import Networking

/// Sends a request to several nodes in turn, and uses the first response.
///
/// A node that refuses the connection is skipped. If a node accepts but stays silent, the next node is asked too,
/// because a slow node cannot be told from a stalled one.
struct HedgedRequest: Sendable {
    var ask: @Sendable (NodeAddress) async throws(HTTPExchangeFailure) -> HTTPResponse
    /// The delay before the next node is also asked. Nil for a non-idempotent request, which goes only to the first
    /// node that accepts the connection.
    var hedgeDelay: Duration?
    /// Called with the nodes that have not answered after `silence`.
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
        case late(Int)
        case silent
    }

    /// The delay before `onSilence` is called.
    private static let silence = Duration.seconds(5)

    func run(_ nodes: [NodeAddress]) async -> Outcome {
        await withTaskGroup(of: Event.self) { group in
            defer { group.cancelAll() }
            if onSilence != nil { group.addTask { await HedgedRequest.pause(HedgedRequest.silence, .silent) } }
            var asked = 0
            var waiting: [NodeAddress] = []
            var reasons: [String] = []
            var mayHaveExecuted = false
            var isNextDue = true
            while true {
                if isNextDue, asked < nodes.count {
                    let node = nodes[asked]
                    asked += 1
                    waiting.append(node)
                    group.addTask { await event(of: node) }
                    if let hedgeDelay {
                        group.addTask { [asked] in await HedgedRequest.pause(hedgeDelay, .late(asked)) }
                    }
                }
                isNextDue = false
                guard !waiting.isEmpty, let event = await group.next() else { return .failed(reasons) }
                switch event {
                case .answered(let node, let answer):
                    return .answered(node, answer, mayBeRepeated: mayHaveExecuted || waiting.count > 1)
                case .failed(let node, let failure):
                    waiting.removeAll { $0 == node }
                    reasons.append("\(node) \(failure)")
                    if failure.mayHaveExecuted {
                        guard hedgeDelay != nil else { return .failed(reasons) }
                        mayHaveExecuted = true
                    }
                    isNextDue = true
                case .late(let index): isNextDue = index == asked
                case .silent: onSilence?(waiting)
                }
            }
        }
    }

    private func event(of node: NodeAddress) async -> Event {
        do throws(HTTPExchangeFailure) {
            return .answered(node, try await ask(node))
        } catch {
            return .failed(node, error)
        }
    }

    private static func pause(_ time: Duration, _ event: Event) async -> Event {
        try? await Task.sleep(for: time)
        return event
    }
}
