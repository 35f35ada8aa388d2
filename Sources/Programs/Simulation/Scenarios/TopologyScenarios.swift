import AMQP
import Gateway
import GatewayHost
import Primitives
import QuorumQueue
import Topology

/// Scenarios in which exchanges, queues and bindings must hold although a node fails.
struct TopologyScenarios {
    static let autoDeleteInvariant = "auto-delete queues end with their last consumer"
    static let declarationInvariant = "clean-ups spare new declarations"

    let script: Script
    private var simulation: Simulation { script.simulation }

    private func restart(_ node: NodeID) throws {
        script.kill(node)
        try script.sleep(.seconds(1))
        simulation.start(node)
        try script.settle()
    }

    // MARK: Auto-delete queues

    /// A durable auto-delete queue survives the restart of every node, until its only consumer's node dies.
    func restartUnderAutoDeleteQueue() throws {
        let declaration = Method.queueDeclare(QueueDeclare(queue: "jobs", durable: true, autoDelete: true))
        let run = try TenantScript(script, declaring: [declaration])
        try run.publish(20, through: NodeID(2)) { _, channel in run.send(to: "", key: "jobs", on: channel) }
        for node in simulation.nodes {
            try restart(node)
            try script.require(
                run.tenant.machine(of: "jobs")?.reportedReadyCount == 20, invariant: Self.autoDeleteInvariant,
                "the queue has lost its messages with the restart of \(node)")
        }
        let (leader, others) = try script.roles(in: script.unwrap(run.tenant.queue("jobs"), "queue").group)
        let consumer = BasicConsume(queue: "jobs", consumerTag: "worker")
        try run.sendRequest([.basicConsume(consumer)], on: run.connect(to: others[0]).openChannel())
        try restart(leader)
        try script.require(
            run.tenant.machine(of: "jobs")?.consumerCount == 1, invariant: Self.autoDeleteInvariant,
            "the queue has lost its consumer with its leader")
        script.kill(others[0])
        try script.wait("the queue is deleted", invariant: Self.autoDeleteInvariant, within: .seconds(5)) {
            run.tenant.queue("jobs") == nil
        }
        simulation.coverage.add(.autoDeletedQueue)
        simulation.start(others[0])
        try script.settle()
        try run.end()
    }

    // MARK: Clean-ups

    /// An exchange, a second one behind it, and a queue. All are auto-delete, and the queues are of all three kinds.
    private func subscription(_ number: Int) -> [Method] {
        let (outer, inner, queue) = ("outer-\(number)", "inner-\(number)", "queue-\(number)")
        return [
            .exchangeDeclare(ExchangeDeclare(exchange: outer, type: "fanout", autoDelete: true)),
            .exchangeDeclare(ExchangeDeclare(exchange: inner, type: "fanout", autoDelete: true)),
            .exchangeBind(ExchangeBind(destination: inner, source: outer)),
            .queueDeclare(
                QueueDeclare(queue: queue, durable: number % 3 == 0, exclusive: number % 3 == 1, autoDelete: true)),
            TenantScript.binding(of: queue, to: inner),
            .basicConsume(BasicConsume(queue: queue, consumerTag: queue, noAck: true)),
        ]
    }

    /// Subscribers repeat their declarations through another node. The clean-up after their first node comes after a
    /// different request for each of them, or races with all requests.
    func redeclareDuringCleanUp() throws {
        let run = try TenantScript(script, declaring: [])
        let numbers = 0..<18
        try run.sendRequest(numbers.flatMap(subscription), on: run.connect(to: NodeID(3)).openChannel())
        var served: Set<Int> = []
        var remainingRequests: [(SimulatedChannel, ArraySlice<Method>)] = []
        for number in numbers {
            let channel = try run.connect(to: NodeID(number.isMultiple(of: 2) ? 1 : 2)).openChannel()
            channel.onMethod = { [simulation] incoming in
                guard case .basicDeliver = incoming.method else {
                    return simulation.fail(Self.declarationInvariant, "subscriber \(number) got \(incoming.method)")
                }
                served.insert(number)
            }
            // A node-local queue cannot be taken over while its node is up.
            let earlyCount = number % 3 == 0 ? number / 3 : min(number / 3, 3)
            try run.sendRequest(Array(subscription(number).prefix(earlyCount)), on: channel)
            remainingRequests.append((channel, subscription(number).dropFirst(earlyCount)))
        }
        script.kill(NodeID(3))
        if simulation.options.seed % 2 == 1 {
            try script.wait("the clean-up is complete") { run.tenant.topology.queues(vhost: Tenant.vhost).isEmpty }
        }
        for (channel, requests) in remainingRequests {
            for request in requests { channel.sendRequest(request) }
        }
        try script.wait("all requests are answered") { remainingRequests.allSatisfy(\.0.isSettled) }
        try run.publish(numbers.count, through: NodeID(1), invariant: Self.declarationInvariant) { number, channel in
            run.send(to: "outer-\(number)", key: "", on: channel)
        }
        try script.wait("each subscriber has its message", invariant: Self.declarationInvariant) {
            served.count == numbers.count
        }
        simulation.coverage.add(.retakenQueue)
        simulation.start(NodeID(3))
        try script.settle()
        try run.end()
    }

    // MARK: Alternate exchanges

    /// The ways in which an exchange gets its alternate exchange, by the change that completes the route.
    private enum LastChange: CaseIterable {
        case declarationWithArgument, declarationUnderPolicy, newPolicy, deletionOfOtherPolicy
    }

    private func change(_ command: TopologyCommand) throws {
        let process = try script.process(NodeID(1))
        var isDone = false
        process.loop(after: .zero) { [unowned process] in
            process.broker.propose(command) { if case .success = $0 { isDone = true } }
        }
        try script.wait("the metadata is changed") { isDone }
    }

    /// While a publisher's node is cut off, another node completes a route through two alternate exchanges.
    func addAlternatesDuringCut() throws {
        let run = try TenantScript(script, declaring: [TenantScript.queue("audit")])
        let admin = try run.connect(to: NodeID(1)).openChannel()
        for lastChange in LastChange.allCases {
            let (events, orders) = ("events-\(lastChange)", "orders-\(lastChange)")
            let (fallback, last) = ("fallback-\(lastChange)", "last-\(lastChange)")
            func declare(_ name: String, alternate: String? = nil) throws {
                let arguments: FieldTable = alternate.map { ["alternate-exchange": .string($0)] } ?? [:]
                let exchange = ExchangeDeclare(exchange: name, type: "fanout", durable: true, arguments: arguments)
                try run.sendRequest([.exchangeDeclare(exchange)], on: admin)
            }
            func setPolicy(_ name: String, _ definition: TopologyArguments, priority: Int64 = 0) throws {
                try change(
                    .putPolicy(
                        PolicyRecord(
                            kind: .user, vhost: Tenant.vhost, name: name, pattern: fallback, scope: .exchanges,
                            definition: definition, priority: priority)))
            }
            let alternate: TopologyArguments = ["alternate-exchange": .string(last)]
            try declare(events)
            try declare(orders, alternate: fallback)
            try declare(last)
            try run.sendRequest(
                [
                    TenantScript.queue(last), TenantScript.binding(of: last, to: last),
                    TenantScript.binding(of: "audit", to: events),
                    .exchangeBind(ExchangeBind(destination: orders, source: events)),
                ], on: admin)
            if lastChange == .deletionOfOtherPolicy { try setPolicy("other", ["max-length": .int(1)], priority: 1) }
            if lastChange == .declarationUnderPolicy || lastChange == .deletionOfOtherPolicy {
                try setPolicy(fallback, alternate)
            }
            if lastChange == .newPolicy || lastChange == .deletionOfOtherPolicy { try declare(fallback) }
            try requireRoute(from: events, to: last, run) {
                switch lastChange {
                case .declarationWithArgument: try declare(fallback, alternate: last)
                case .declarationUnderPolicy: try declare(fallback)
                case .newPolicy: try setPolicy(fallback, alternate)
                case .deletionOfOtherPolicy: try change(.deletePolicy(.user, vhost: Tenant.vhost, name: "other"))
                }
            }
        }
        try run.end()
    }

    /// A message that is published after `addRoute` has returned must reach the queue, unless it is refused.
    private func requireRoute(from exchange: String, to queue: String, _ run: TenantScript, addRoute: () throws -> Void)
        throws
    {
        let publisher = try run.connect(to: NodeID(3)).openChannel()
        try run.sendRequest([.confirmSelect(ConfirmSelect())], on: publisher)
        var isConfirmed: Bool?
        publisher.onMethod = { if case .basicAck = $0.method { isConfirmed = true } else { isConfirmed = false } }
        try script.settle()
        simulation.faults.cutOff([NodeID(3)], for: .seconds(2))
        try addRoute()
        run.send(to: exchange, key: "", on: publisher)
        try script.wait("the message is answered") { isConfirmed != nil }
        try script.require(
            isConfirmed == false || run.count(queue) == 1, invariant: "answers hold",
            "a confirmed message has missed \(queue)")
        try script.settle()
        let count = try run.count(queue)
        try run.publish(1, through: NodeID(3)) { _, channel in run.send(to: exchange, key: "", on: channel) }
        try script.require(run.count(queue) == count + 1, invariant: "routing", "a message has missed \(queue)")
        simulation.coverage.add(.publishAfterAnswer)
    }
}
