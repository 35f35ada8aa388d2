import AMQP
import Editing
import Gateway
import Primitives
import QuorumQueue
import Topology

/// A queue whose messages expire at once and are dead-lettered to two targets. One target is full until the final
/// phase, and an operator deletes some of its blocked dead letters. The other target must get no duplicates.
final class DeadLetterFanout {
    private static let exchange = "expired"
    private static let backlogLimit = 40

    let audit = QueueReader("audit")
    let full = QueueReader("full")
    private let source = QueueReader("expiring")
    private unowned let tenant: Tenant

    init(_ tenant: Tenant) {
        self.tenant = tenant
        // See the limit on gaps in docs/reference/limits.md.
        audit.inbox.mayGetTwice = { [unowned tenant, name = audit.inbox.name] message in
            tenant.queue(name).flatMap { tenant.forgottenMessages[$0.group]?.contains(message) } ?? false
        }
    }

    var declarations: [Method] {
        [
            .exchangeDeclare(ExchangeDeclare(exchange: Self.exchange, type: "fanout", durable: true)),
            audit.declaration(), full.declaration(["x-max-length": 2, "x-overflow": "reject-publish"]),
            audit.binding(to: Self.exchange), full.binding(to: Self.exchange),
            source.declaration(["x-message-ttl": 1, "x-dead-letter-exchange": .string(Self.exchange)]),
        ]
    }

    func nextStep(with publisher: ApplicationPublisher, _ random: inout SeededRandom) {
        let (process, deadLetters) = (publisher.process, tenant.contents(of: source.inbox.name))
        if deadLetters.count < Self.backlogLimit {
            _ = publisher.publish(to: "", key: source.inbox.name, for: [audit.inbox, full.inbox])
        }
        guard random.oneIn(4), deadLetters.count > 4, let deadLetter = random.element(of: deadLetters),
            let queue = tenant.queue(source.inbox.name)
        else { return }
        for target in [audit, full] { target.inbox.deleted.insert(deadLetter.message) }
        let deadline = process.now + .seconds(1)
        MessageEditor(process.broker.loop, queue: queue.group).edit(
            .delete, in: .parked, ids: [MessageID(rawValue: deadLetter.position.rawValue)],
            while: { [unowned process] in process.now < deadline }
        ) { [unowned simulation = tenant.simulation] _ in simulation.coverage.add(.deletedDeadLetter) }
    }
}
