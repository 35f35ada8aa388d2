import AMQP
import Primitives
import QuorumQueue
import Topology

/// Scenarios that limit how a fault of one node affects the clients of another.
struct ClientScenarios {
    static let keyInvariant = "small queues keep their keys"
    static let spoolInvariant = "silent nodes hold up no publisher"
    static let commitInvariant = "begun commits complete"
    /// A memory limit that fits 400 deduplication keys. An alarm evicts all but 100.
    static let followerMemory: UInt64 = 40_000

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// The keys of a large queue raise the memory alarm of a follower. A small queue must keep its keys.
    func fillFollowerWithKeys() throws {
        let arguments: FieldTable = ["x-message-deduplication": true, "x-cache-ttl": 3_600_000]
        let names = ["small", "large"]
        let run = try TenantScript(script, declaring: names.map { TenantScript.queue($0, arguments) })
        let channel = try run.connect(to: NodeID(1)).openChannel()
        try run.sendRequest(
            names.map { .basicConsume(BasicConsume(queue: $0, consumerTag: $0, noAck: true)) }, on: channel)
        for (queue, count) in zip(names, [20, 500]) {
            try run.publish(count, through: NodeID(1), invariant: "memory") { number, channel in
                run.send(to: "", key: queue, headers: ["x-deduplication-header": .string("\(number)")], on: channel)
            }
        }
        try script.wait("the alarm has come and gone", invariant: "memory", within: .seconds(10)) {
            try run.machine("large").rememberedKeyCount < 400 && run.count("large") == 0
                && simulation.health.remainingAlarm == nil
        }
        let keptKeys = try run.machine("small").rememberedKeyCount
        try script.require(keptKeys == 20, invariant: Self.keyInvariant, "the small queue has \(keptKeys) of 20 keys")
        try run.end()
    }

    /// Pauses a node with many subscribers. A copy for each would not fit into the spools, whose writer may die.
    func pauseManySubscribers() throws {
        let run = try TenantScript(script, declaring: [])
        let names = (1...40).map { "subscriber-\($0)" }
        let declarations = names.flatMap { name -> [Method] in
            [
                .queueDeclare(QueueDeclare(queue: name, exclusive: true)),
                TenantScript.binding(of: name, to: "amq.fanout"),
                .basicConsume(BasicConsume(queue: name, consumerTag: name, noAck: true)),
            ]
        }
        let subscribers = try run.connect(to: NodeID(3)).openChannel()
        var received: [String: Set<UInt64>] = [:]
        subscribers.onMethod = { incoming in
            guard case .basicDeliver(let delivery) = incoming.method, let stamp = MessageStamp(incoming.body)
            else { return }
            received["\(delivery.consumerTag)", default: []].insert(stamp.message)
        }
        try run.sendRequest(declarations, on: subscribers)
        try script.process(NodeID(3)).pause(for: .seconds(12))
        for _ in 0..<2 {
            try run.publish(30, through: NodeID(1), invariant: Self.spoolInvariant, within: .seconds(5)) {
                number, channel in
                run.send(to: "amq.fanout", key: "", size: number.isMultiple(of: 6) ? 100 : 10_000, on: channel)
            }
        }
        simulation.coverage.add(.spooledMessage)
        if simulation.options.seed.isMultiple(of: 2) {
            script.kill(NodeID(1))
            simulation.start(NodeID(1))
        }
        try script.wait("each subscriber has all messages", invariant: DeliveryLedger.invariant) {
            received.values.count { $0.count == 60 } == names.count
        }
        try script.wait("the spools are empty", invariant: "memory") { run.tenant.topology.spools.size == 0 }
        try leaveWhileSpooling(run)
        try run.end()
    }

    /// The queues answer, and the publisher leaves, before the metadata has stored the spools. They must still end.
    private func leaveWhileSpooling(_ run: TenantScript) throws {
        try script.wait("all nodes are ready") { simulation.processes.allSatisfy(\.isReady) }
        let connection = try run.connect(to: NodeID(1))
        let channel = connection.openChannel()
        try run.sendRequest([.confirmSelect(ConfirmSelect())], on: channel)
        try script.process(NodeID(3)).pause(for: .milliseconds(4_600))
        try script.sleep(.seconds(4))
        for node in [NodeID(1), NodeID(2)] { try script.process(node).diskStalledUntil = simulation.now + .seconds(3) }
        for _ in 0..<2 {
            run.send(to: "amq.fanout", key: "", on: channel)
            try script.sleep(.milliseconds(400))
        }
        connection.leave()
        try script.sleep(.seconds(6))
        try script.require(run.tenant.topology.spools.isEmpty, invariant: "memory", "a spool has lost its writer")
    }

    /// A worker holds two jobs, and leaves while the commit of one waits for the queue of its result.
    func leaveDuringCommit() throws {
        let queues = [TenantScript.queue("jobs"), TenantScript.queue("results", ["x-quorum-initial-group-size": 1])]
        let run = try TenantScript(script, declaring: queues, through: NodeID(3))
        try run.publish(2, through: NodeID(1)) { _, channel in run.send(to: "", key: "jobs", on: channel) }
        try script.process(NodeID(3)).pause(for: .seconds(12))
        let connection = try run.connect(to: NodeID(1))
        let channel = connection.openChannel()
        try run.sendRequest(
            [.basicGet(BasicGet(queue: "jobs")), .basicGet(BasicGet(queue: "jobs")), .txSelect(TxSelect())], on: channel
        )
        run.send(to: "", key: "results", on: channel)
        channel.send(.basicAck(BasicAck(deliveryTag: 1)))
        channel.send(.txCommit(TxCommit()))
        try script.sleep(.seconds(1))
        connection.leave()
        try script.wait("the other job is requeued", invariant: Self.commitInvariant, within: .seconds(1)) {
            try run.count("jobs") == 1
        }
        try script.wait("the result has replaced its job", invariant: Self.commitInvariant) {
            try run.count("results") == 1 && run.tenant.contents(of: "jobs").map(\.message) == [2]
        }
        simulation.coverage.add(.abandonedCommit)
        try run.end()
    }
}
