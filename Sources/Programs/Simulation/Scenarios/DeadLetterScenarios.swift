import AMQP
import Editing
import Gateway
import Primitives
import QuorumQueue
import Topology

/// Scenarios in which the broker itself forwards messages: dead letters, and the copies of delayed messages.
struct DeadLetterScenarios {
    static let recallInvariant = "only chosen letters are recalled"
    static let delayInvariant = "delays"
    /// Each order leaves a gap in the targets' publishing IDs. This is more gaps than a target keeps without a floor.
    private static let orders = 2_200

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// Orders reach `audit` but are blocked by `full`, and are interleaved with mails for a third queue. One order is
    /// deleted, the forwarder's node dies, and then the limit of `full` is raised.
    func deleteBlockedDeadLetter() throws {
        let source = TenantScript.queue("source", ["x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic"])
        let targets = ["audit": "order", "full": "order", "mails": "mail"].sorted(by: <).flatMap { queue, key in
            [TenantScript.queue(queue), TenantScript.binding(of: queue, to: "amq.topic", key: key)]
        }
        let sourceBindings = ["order", "mail"].map { TenantScript.binding(of: "source", to: "amq.direct", key: $0) }
        let run = try TenantScript(script, declaring: [source] + targets + sourceBindings)
        try run.setMaxLength("full", to: 1)
        try run.publish(2 * Self.orders, through: NodeID(2)) { number, channel in
            run.send(to: "amq.direct", key: number.isMultiple(of: 2) ? "order" : "mail", on: channel)
        }
        try script.wait("the letters reach the targets that have room") {
            try run.count("audit") == Self.orders && run.count("mails") == Self.orders
        }
        try run.awaitBlocked(Self.orders - 1, in: "source")
        try deleteDeadLetter(run)
        try run.awaitBlocked(Self.orders - 2, in: "source")
        try script.require(
            run.tenant.loggedCount(of: "audit") == Self.orders, invariant: Self.recallInvariant,
            "audit was sent \(run.tenant.loggedCount(of: "audit")) letters for \(Self.orders) orders")
        script.kill(NodeID(1))
        try script.wait("another node sends the blocked letters again") {
            run.tenant.loggedCount(of: "audit") >= 2 * Self.orders - 2
        }
        simulation.start(NodeID(1))
        try run.setMaxLength("full", to: Self.orders)
        try script.wait("the source is empty", invariant: "liveness") { try run.machine("source").isEmpty }
        let (audit, full) = (try run.count("audit"), try run.count("full"))
        try script.require(audit == Self.orders, invariant: "dead letters arrive once", "audit has \(audit) orders")
        try script.require(full == Self.orders - 1, invariant: "no loss", "full has \(full) orders")
        try run.end()
    }

    private func deleteDeadLetter(_ run: TenantScript) throws {
        let source = try script.unwrap(run.tenant.queue("source"), "source")
        let deadLetter = try script.unwrap(simulation.pick(run.tenant.contents(of: "source")), "letter")
        let process = try script.process(NodeID(3))
        var deleted: [MessageID]?
        process.loop(after: .zero) { [unowned process] in
            MessageEditor(process.broker.loop, queue: source.group)
                .edit(.delete, in: .parked, ids: [MessageID(rawValue: deadLetter.position.rawValue)]) { deleted = $0 }
        }
        try script.wait("a blocked letter is deleted") { deleted?.count == 1 }
        simulation.coverage.add(.deletedDeadLetter)
    }

    /// A delayed exchange has a stream, and a queue that is declared again while the message waits.
    func delayForStreamAndSuccessor() throws {
        let exchange = ExchangeDeclare(
            exchange: "later", type: "x-delayed-message", durable: true, arguments: ["x-delayed-type": "fanout"])
        let queues = [
            TenantScript.queue("mail"), TenantScript.queue("kept"),
            TenantScript.queue("log", ["x-queue-type": "stream"]),
        ]
        let bindings = ["mail", "kept", "log"].map { TenantScript.binding(of: $0, to: "later") }
        let run = try TenantScript(script, declaring: [.exchangeDeclare(exchange)] + queues + bindings)
        try run.publish(1, through: simulation.anyNode) { _, channel in
            run.send(to: "later", key: "", headers: ["x-delay": 20_000], on: channel)
        }
        try script.require(
            try run.count("log") == 0, invariant: Self.delayInvariant, "the stream has the message early")
        let channel = try run.connect(to: simulation.anyNode).openChannel()
        try run.sendRequest([.queueDelete(QueueDelete(queue: "mail")), queues[0], bindings[0]], on: channel)
        try script.wait("the copy is forwarded") { try run.machine(QueueRecord.delayQueueName).isEmpty }
        try script.sleep(.seconds(1))
        let counts = try ["mail", "kept", "log"].map(run.count)
        try script.require(counts == [1, 1, 1], invariant: DeliveryLedger.invariant, "the targets have \(counts)")
        simulation.coverage.add(.lateBinding)
        try run.end()
    }
}

extension TenantScript {
    func setMaxLength(_ queue: String, to length: Int) throws {
        let policy = PolicyRecord(
            kind: .user, vhost: Tenant.vhost, name: queue, pattern: "^\(queue)$",
            definition: ["max-length": .int(Int64(length)), "overflow": .string("reject-publish")])
        _ = try script.process(NodeID(2)).propose(.putPolicy(policy))
        try script.wait("\(queue) has its limit") { try machine(queue).rules.maxLength == UInt64(length) }
    }

    func awaitBlocked(_ count: Int, in queue: String) throws {
        try script.wait("\(count) letters are blocked", invariant: "no loss") {
            try machine(queue).contents.blockedLetters.count == count
        }
    }
}
