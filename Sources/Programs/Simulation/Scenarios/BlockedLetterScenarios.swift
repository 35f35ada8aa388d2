import AMQP
import Editing
import Gateway
import Primitives
import QuorumQueue
import Topology

/// Scenarios with dead letters that stay in their queue, because they have no route or their target does not answer.
struct BlockedLetterScenarios {
    static let placeInvariant = "a moved dead letter is in one place"
    static let stateInvariant = "empty queues have little state"

    private let script: Script
    private var simulation: Simulation { script.simulation }

    init(_ script: Script) { self.script = script }

    // MARK: Letters without a route

    func keepUnroutableLetters() throws {
        let jobs = TenantScript.queue("jobs", ["x-delivery-limit": 0, "x-dead-letter-exchange": "failures"])
        let retries = TenantScript.queue(
            "retries",
            ["x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-strategy": "at-least-once"])
        let others = ["even", "odd"].map { TenantScript.queue($0, ["x-message-ttl": 0]) }
        let binding = TenantScript.binding(of: "retries", to: "amq.fanout")
        let run = try TenantScript(script, declaring: [jobs, TenantScript.queue("failed"), retries, binding] + others)
        try passBlockedLetter(run)
        try failJobs(run)
        simulation.coverage.add(.blockedDeadLetter)
        try run.end()
    }

    /// One letter has a misspelt routing key, and the later ones alternate between two queues that keep nothing.
    private func passBlockedLetter(_ run: TenantScript) throws {
        try run.publish(1, through: NodeID(2)) { _, channel in run.send(to: "amq.fanout", key: "evn", on: channel) }
        try run.awaitBlocked(1, in: "retries")
        for count in [1_000, 2] {
            try run.publish(count, through: NodeID(2)) { number, channel in
                run.send(to: "amq.fanout", key: number.isMultiple(of: 2) ? "even" : "odd", on: channel)
            }
            try script.wait("the letters have passed") { run.tenant.contents(of: "retries").count == 1 }
            try script.sleep(.seconds(2))
        }
        for name in ["even", "odd"] {
            // Up to 256 letters are settled before the next report.
            let (gaps, copies) = (try run.machine(name).deadLetterGapCount, run.tenant.loggedCount(of: name))
            try script.require(copies == 501, invariant: "no loss", "\(name) was sent \(copies) letters")
            try script.require(gaps < 140, invariant: Self.stateInvariant, "\(name) remembers \(gaps) gaps")
        }
    }

    /// Jobs are rejected or reach their delivery limit. Their exchange is declared later, and bound later still.
    private func failJobs(_ run: TenantScript) throws {
        try run.publish(4, through: NodeID(2)) { _, channel in run.send(to: "", key: "jobs", on: channel) }
        let channel = try run.connect(to: NodeID(2)).openChannel()
        for tag in 1...4 as ClosedRange<UInt64> {
            try run.sendRequest([.basicGet(BasicGet(queue: "jobs"))], on: channel)
            channel.send(.basicReject(BasicReject(deliveryTag: tag, requeue: tag.isMultiple(of: 2))))
        }
        try run.awaitBlocked(4, in: "jobs")
        let exchange = ExchangeDeclare(exchange: "failures", type: "fanout", durable: true)
        try run.sendRequest([.exchangeDeclare(exchange)], on: channel)
        try script.sleep(.seconds(3))
        script.kill(NodeID(1))
        simulation.start(NodeID(1))
        try script.settle()
        try script.sleep(.seconds(3))
        try run.awaitBlocked(4, in: "jobs")
        try run.sendRequest([TenantScript.binding(of: "failed", to: "failures")], on: channel)
        try script.wait("the jobs reach their target", invariant: "no loss") {
            try run.count("failed") == 4 && run.machine("jobs").isEmpty
        }
    }

    // MARK: Moves

    /// An operator moves the blocked letters of node 1 while their target, which has its only replica on node 3, does
    /// not answer. Then node 1 is cut off with a copy that it has not sent, and returns after its letter was moved.
    func moveBlockedLetters() throws {
        let source = TenantScript.queue(
            "source", ["x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"])
        let run = try TenantScript(script, declaring: [source, TenantScript.queue("rescued")])
        let target = TenantScript.queue("failed", ["x-quorum-initial-group-size": 1])
        try run.sendRequest([target], on: try run.connect(to: NodeID(3)).openChannel())
        try script.settle()

        try script.process(NodeID(3)).pause(for: .seconds(12))
        try script.sleep(.milliseconds(simulation.random.next(below: 3_000)))
        try block(20, run)
        try moveAll(run)
        try requireOnePlace(of: 20, run)

        try run.setMaxLength("failed", to: 0)
        script.cut(NodeID(1), NodeID(3))
        try block(5, run)
        script.cut(NodeID(1), NodeID(2))
        try script.wait("the letters are moved after a failover", invariant: "liveness", within: .seconds(60)) {
            try moveAll(run)
            return try run.machine("source").isEmpty
        }
        try run.setMaxLength("failed", to: 100)
        simulation.network.healAll()
        try requireOnePlace(of: 25, run)
        simulation.coverage.add(.movedMessage)
        try run.end()
    }

    private func block(_ count: Int, _ run: TenantScript) throws {
        try run.publish(count, through: NodeID(2)) { _, channel in run.send(to: "", key: "source", on: channel) }
        try run.awaitBlocked(count, in: "source")
    }

    /// Begins a move of each letter. The source's leader finishes those that have begun.
    private func moveAll(_ run: TenantScript) throws {
        let source = try script.unwrap(run.tenant.queue("source"), "source")
        let target = try script.unwrap(run.tenant.queue("rescued"), "destination")
        let order = MoveOrder(destination: target.id, address: .init(from: source, to: target, in: simulation.topology))
        let edits = run.tenant.contents(of: "source").map {
            MessageEdit(.beginMove(order), in: .parked, ids: [MessageID(rawValue: $0.position.rawValue)])
        }
        let process = try script.process(NodeID(2))
        var isAnswered = false
        process.loop(after: .zero) { [unowned process] in
            MessageEditor(process.broker.loop, queue: source.group).send(edits) { _ in isAnswered = true }
        }
        try script.wait("the source answers the operator") { isAnswered }
        try script.sleep(.milliseconds(500))
    }

    private func requireOnePlace(of count: Int, _ run: TenantScript) throws {
        try script.wait("the source is empty", invariant: "liveness") { try run.machine("source").isEmpty }
        try script.settle()
        try script.sleep(.seconds(3))
        let messages = ["failed", "rescued"].flatMap { run.tenant.contents(of: $0).map(\.message) }
        try script.require(Set(messages).count == count, invariant: "no loss", "the queues have \(messages)")
        try script.require(messages.count == count, invariant: Self.placeInvariant, "the queues have \(messages)")
    }
}
