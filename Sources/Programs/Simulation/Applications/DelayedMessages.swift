import AMQP
import Primitives
import QuorumQueue
import Topology

/// Publishes to a delayed exchange: for a queue that is bound, and for one that is bound only after the confirm.
final class DelayedMessages {
    static let exchange = "later"
    static let key = "bound"

    let bound = QueueReader("bound-first")
    let late = QueueReader("bound-later")
    private unowned let tenant: Tenant
    private unowned let ledger: DeliveryLedger
    private var round = 0

    init(_ tenant: Tenant, _ ledger: DeliveryLedger) {
        self.tenant = tenant
        self.ledger = ledger
    }

    var declarations: [Method] {
        let exchange = ExchangeDeclare(
            exchange: Self.exchange, type: "x-delayed-message", durable: true, arguments: ["x-delayed-type": "direct"])
        return [
            .exchangeDeclare(exchange), bound.declaration(), late.declaration(),
            bound.binding(to: Self.exchange, key: Self.key),
        ]
    }

    func publish(with publisher: ApplicationPublisher, _ random: inout SeededRandom) {
        let delay = 1 + random.next(below: 3_000)
        guard random.oneIn(2) else {
            publisher.publish(to: Self.exchange, key: Self.key, for: [bound.inbox]) { $0.options.delay = delay }
            return
        }
        round += 1
        let key = "round-\(round)"
        publisher.publish(to: Self.exchange, key: key, for: []) {
            $0.options.delay = delay
        } onConfirm: { [unowned self, unowned process = publisher.process] message in
            if process.isAlive { bind(key, for: message, through: process) }
        }
    }

    private func bind(_ key: String, for message: UInt64, through process: SimulatedProcess) {
        guard let connection = tenant.connect(to: process) else { return }
        connection.openChannel().sendRequest(late.binding(to: Self.exchange, key: key)) {
            [unowned self, unowned connection] _ in
            connection.leave()
            guard tenant.isDelayed(message) else { return }
            tenant.simulation.coverage.add(.lateBinding)
            ledger.expect(message, to: late.inbox)
        }
    }
}
