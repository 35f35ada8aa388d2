import AMQP
import Primitives
import Topology

/// Auto-delete queues and queues with `x-expires`, whose consumers subscribe and cancel on all nodes.
final class LeasedQueues {
    private static let prefix = "leased-"
    private static let count: UInt64 = 3

    private unowned let simulation: Simulation

    init(_ simulation: Simulation) { self.simulation = simulation }

    static func contains(_ queue: QueueRecord) -> Bool { queue.name.hasPrefix(prefix) }

    /// Declares one of the queues, and consumes from it for a while.
    func nextStep() {
        guard let process = simulation.process(simulation.anyNode) else { return }
        let number = simulation.random.next(below: LeasedQueues.count)
        process.loop(after: .zero) { [self] in
            guard let channel = process.clients.openChannel() else { return }
            let name = "\(LeasedQueues.prefix)\(number)"
            let arguments: FieldTable = number == 0 ? [:] : ["x-expires": .int64(Int64(number) * 100)]
            channel.sendRequest(
                .queueDeclare(QueueDeclare(queue: name, durable: true, autoDelete: number == 0, arguments: arguments)))
            channel.sendRequest(.basicConsume(BasicConsume(queue: name, consumerTag: name))) { [self] _ in
                process.loop(after: simulation.randomTime(.milliseconds(1), .milliseconds(300))) {
                    channel.sendRequest(.basicCancel(BasicCancel(consumerTag: name))) { _ in channel.close {} }
                }
            }
        }
    }
}
