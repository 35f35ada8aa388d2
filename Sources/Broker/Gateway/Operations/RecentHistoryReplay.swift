import AMQP
import AMQP10
import Messages
import Primitives
import Topology

/// Replays the messages of a recent-history exchange to a newly bound queue or exchange.
struct RecentHistoryReplay {
    /// The most messages of a history that one replay holds in memory.
    private static let batchSize = 20

    let gateway: GatewayLoop
    let exchange: ExchangeRecord
    let destination: BindingDestination

    /// Calls `done` even if the history is unavailable.
    func run(skipping replayedCount: Int = 0, _ done: @escaping () -> Void) {
        guard let name = exchange.historyQueue, let queue = gateway.node.topology.queue(name, vhost: exchange.vhost)
        else {
            return done()
        }
        gateway.peek(at: queue, skipping: replayedCount, count: Self.batchSize) { peekedMessages in
            guard let peekedMessages, !peekedMessages.isEmpty else { return done() }
            var byQueue: [GroupID: [RestoredMessage]] = [:]
            for message in peekedMessages.map(\.message) {
                guard let copy = try? RestoredMessage(message, due: .zero, now: gateway.node.wallTime, id: nil) else {
                    continue
                }
                for group in targetQueues(of: message) { byQueue[group, default: []].append(copy) }
            }
            let replayedCount = replayedCount + peekedMessages.count
            let isLast = peekedMessages.count < Self.batchSize || replayedCount >= exchange.historyLength ?? 0
            var pendingWrites = 1
            func finishWrite() {
                pendingWrites -= 1
                guard pendingWrites == 0 else { return }
                if isLast { done() } else { run(skipping: replayedCount, done) }
            }
            for (group, messages) in byQueue.sorted(by: { $0.key < $1.key }) {
                pendingWrites += 1
                gateway.restore(messages, into: group) { _ in finishWrite() }
            }
            finishWrite()
        }
    }

    private func targetQueues(of message: Bytes) -> [GroupID] {
        let (topology, vhost) = (gateway.node.topology, exchange.vhost)
        switch destination {
        case .queue(let name):
            var queues = topology.queue(name, vhost: vhost).map { [$0.group] } ?? []
            guard gateway.metadataWork.filters.hasFilter(queues, gateway) else { return queues }
            _ = gateway.metadataWork.filters.apply(to: &queues, from: nil, logger: gateway.logger) {
                SelectorFields(message.withUnsafeBytes { try? MessageView($0).routingProperties } ?? BasicProperties())
            }
            return queues
        case .exchange(let name):
            return message.withUnsafeBytes { bytes in
                guard let envelope = try? MessageView(bytes), let properties = envelope.routingProperties else {
                    return []
                }
                let key = Bytes(copying: envelope.routingKey)
                return gateway.routeInternally(to: name, in: vhost, key: key) { properties }?.queues ?? []
            }
        }
    }
}
