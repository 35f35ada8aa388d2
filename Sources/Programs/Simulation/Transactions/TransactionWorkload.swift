import AMQP
import Primitives
import QuorumQueue
import Topology

/// The clients of a run with `SimulationOptions.hasTransactions`: a publisher of jobs, movers that speak AMQP 1.0 and
/// STOMP, and a consumer of their results that is slow enough for the first target queue to fill up.
final class TransactionWorkload {
    static let jobs = "move-jobs"
    static let targets = ["move-results", "move-audit"]
    /// The job queue's `x-consumer-timeout`, in milliseconds.
    static let consumerTimeout: UInt64 = 800
    /// The nodes' `max_message_size`, which is above the size of all other workloads' messages.
    static let maxMessageSize = 100_000
    private static let moverCount = 3
    private static let backlogLimit = 30

    unowned let simulation: Simulation
    let checker: MoveChecker
    private var random: SeededRandom
    private var movers: [TransactionalMover] = []
    /// The AMQP 0-9-1 channel that declares the queues, publishes jobs and takes results, by node.
    private var channels: [NodeID: SimulatedChannel] = [:]

    init(_ simulation: Simulation) {
        self.simulation = simulation
        checker = MoveChecker(simulation)
        random = SeededRandom(seed: simulation.options.seed ^ 0x7_C0DE)
    }

    /// Whether ordinary clients must leave the queue alone. In the final phase they consume the results.
    static func reserves(_ queue: String, isDraining: Bool) -> Bool {
        queue == jobs || !isDraining && targets.contains(queue)
    }

    func queue(_ name: String) -> QueueRecord? { simulation.topology.queue(name) }

    func start() {
        simulation.scheduler.after(.milliseconds(1 + random.next(below: 60))) { [unowned self] in
            start()
            guard let process = random.element(of: simulation.processes) else { return }
            process.loop(after: .zero) { [unowned self, unowned process] in nextStep(on: process) }
        }
    }

    func crashed(_ process: SimulatedProcess) {
        let crashedMovers = movers.filter { $0.process === process }
        movers.removeAll { $0.process === process }
        for mover in crashedMovers { mover.crash() }
        channels[process.node] = nil
    }

    func finish() {
        simulation.eventually("every transaction is answered", within: .seconds(30)) {
            movers.first(where: \.isInTransaction).map { "a mover on \($0.process.node) waits" }
        }
        checker.checkFinalState()
    }

    private func nextStep(on process: SimulatedProcess) {
        if channels[process.node]?.isOpen != true { channels[process.node] = process.clients.openChannel() }
        guard let channel = channels[process.node] else { return }
        let topology = process.broker.oldestTopology
        let missingQueues = ([Self.jobs] + Self.targets).filter { topology.queue($0) == nil }
        guard missingQueues.isEmpty else { return channel.isSettled ? declare(missingQueues, on: channel) : () }
        movers.removeAll(where: \.isGone)
        for mover in movers where mover.process === process { mover.nextStep() }
        if movers.count(where: \.isOpen) < Self.moverCount { connect(to: process) }
        guard !simulation.isDraining, channel.isSettled else { return }
        simulation.countOperation()
        if random.oneIn(2) { publishJob(on: channel) } else { getResult(on: channel) }
    }

    private func declare(_ names: [String], on channel: SimulatedChannel) {
        for name in names {
            var arguments = QueueProfile.plain.arguments
            if name == Self.jobs { arguments["x-consumer-timeout"] = .int64(Int64(Self.consumerTimeout)) }
            if name == Self.targets[0] {
                arguments["x-max-length"] = 8
                arguments["x-overflow"] = "reject-publish"
            }
            if let size = simulation.plan.replicaCount(of: name) {
                arguments["x-quorum-initial-group-size"] = .int64(Int64(size))
            }
            channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        }
    }

    private func connect(to process: SimulatedProcess) {
        guard let socket = process.clients.openSocket() else { return }
        let speaksAMQP10 = !random.oneIn(3)
        let connection: (any MoverConnection)? =
            if speaksAMQP10 {
                AMQP10MoverConnection(socket, seed: random.next())
            } else {
                STOMPMoverConnection(socket, seed: random.next())
            }
        if let connection { movers.append(TransactionalMover(connection, self, seed: random.next())) }
    }

    private func publishJob(on channel: SimulatedChannel) {
        let checker = simulation.queueChecker
        guard let group = queue(Self.jobs)?.group, checker.models[group]?.unconsumedCount ?? 0 < Self.backlogLimit
        else { return }
        let stamp = checker.newMessage(checker.newPublisher(of: group), PublishOptions())
        channel.publish(BasicPublish(routingKey: Self.jobs), stamp)
    }

    private func getResult(on channel: SimulatedChannel) {
        for queue in Self.targets.compactMap(self.queue) {
            channel.sendRequest(.basicGet(BasicGet(queue: queue.name))) {
                [unowned simulation, unowned channel] incoming in
                guard case .basicGetOk(let getOk) = incoming.method else { return }
                simulation.queueChecker.delivered(
                    queue.group, by: channel.process, SimulatedConsumer("", prefetch: 1),
                    isRedelivered: getOk.redelivered, incoming.body)
                channel.send(.basicAck(BasicAck(deliveryTag: getOk.deliveryTag)))
            }
        }
    }
}
