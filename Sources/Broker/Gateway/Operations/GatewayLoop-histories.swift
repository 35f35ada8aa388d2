import AMQP
import AMQP10
import Messages
import Primitives
import Topology

// Replays the messages of a recent-history exchange to a newly bound destination.
extension GatewayLoop {
    /// The most messages of a history that one replay holds in memory.
    private static let historyBatchSize = 20

    /// Publishes an exchange's history to a queue or another exchange. Calls `done` even if the history is unavailable.
    func replayHistory(
        of exchange: ExchangeRecord, to destination: BindingDestination, replayed: Int = 0, _ done: @escaping () -> Void
    ) {
        guard let name = exchange.historyQueue, let queue = node.topology.queue(name, vhost: exchange.vhost) else {
            return done()
        }
        peek(at: queue, skipping: replayed, count: GatewayLoop.historyBatchSize) { [self] seen in
            guard let seen, !seen.isEmpty else { return done() }
            var shares: [GroupID: [RestoredMessage]] = [:]
            for message in seen.map(\.message) {
                guard let copy = try? RestoredMessage(message, due: .zero, now: node.wallTime, id: nil) else {
                    continue
                }
                for group in targetQueues(of: message, to: destination, vhost: exchange.vhost) {
                    shares[group, default: []].append(copy)
                }
            }
            let replayed = replayed + seen.count
            let isLast = seen.count < GatewayLoop.historyBatchSize || replayed >= exchange.historyLength ?? 0
            var open = 1
            func answered() {
                open -= 1
                guard open == 0 else { return }
                if isLast { done() } else { replayHistory(of: exchange, to: destination, replayed: replayed, done) }
            }
            for (group, messages) in shares.sorted(by: { $0.key < $1.key }) {
                open += 1
                restore(messages, into: group) { _ in answered() }
            }
            answered()
        }
    }

    /// The queues that a stored message reaches through a binding's destination.
    private func targetQueues(of message: Bytes, to destination: BindingDestination, vhost: String) -> [GroupID] {
        let topology = node.topology
        switch destination {
        case .queue(let name):
            var queues = topology.queue(name, vhost: vhost).map { [$0.group] } ?? []
            guard metadataWork.filters.concerns(queues, self) else { return queues }
            _ = metadataWork.filters.apply(to: &queues, from: nil, logger: logger) {
                SelectorFields(message.withUnsafeBytes { try? MessageView($0).routingProperties } ?? BasicProperties())
            }
            return queues
        case .exchange(let name):
            return message.withUnsafeBytes { bytes in
                guard let envelope = try? MessageView(bytes), let properties = envelope.routingProperties else {
                    return []
                }
                let key = Bytes(copying: envelope.routingKey)
                return routeInternally(to: name, in: vhost, key: key) { properties }?.queues ?? []
            }
        }
    }
}
