import AMQP
import Gateway
import Primitives
import Replication
import Topology

/// The clients of one process: publishers and consumers of all queues, and a channel that declares missing queues.
final class ClientPool {
    unowned let process: SimulatedProcess
    var simulation: Simulation { process.simulation }
    var random: SeededRandom
    private var connections: [SimulatedConnection] = []
    private var dedicatedConnections: [SimulatedConnection] = []
    private var connectionClients: [any SimulatedConnectionClient] = []
    private var workloads: [QueueWorkload] = []
    private var movers: [QueueMover] = []
    private var adminChannel: SimulatedChannel?
    private var pendingCountRequests = 0
    private var ticks: UInt64 = 0

    static let temporaryQueue = "passing"
    /// The name of the exchange that routes messages to both `q1` and `q2`.
    static let pair = "pair"
    private var workloadsPerQueue: Int { simulation.size > 5 ? 1 : 3 }
    private var hasOwnLoad: Bool { simulation.plan.layout.hasClients(on: process.node) }

    init(_ process: SimulatedProcess, random: SeededRandom) {
        self.process = process
        self.random = random
    }

    func start() { if hasOwnLoad { scheduleOperation() } }

    /// Ends the clients of a crashed process. They still read the bytes that it had sent.
    func crash() {
        for connection in connections + dedicatedConnections {
            connection.socket.read()
            connection.leave()
        }
        for client in connectionClients { client.crash() }
        for workload in workloads { workload.nodeDied() }
        simulation.streams?.crashed(process)
        simulation.shovels?.crashed(process)
        simulation.transactions?.crashed(process)
        simulation.mqtt?.crashed(process)
    }

    var isSettled: Bool {
        pendingCountRequests == 0 && adminChannel?.isSettled ?? true && workloads.allSatisfy(\.isSettled)
            && movers.allSatisfy(\.isSettled) && connections.allSatisfy(\.isConfirmed)
            && connectionClients.allSatisfy(\.isSettled)
    }
    var unsettled: String {
        let counts = pendingCountRequests > 0 ? ["\(pendingCountRequests) counts"] : []
        let changes = adminChannel?.isSettled ?? true ? [] : ["a change of the metadata"]
        let blockedNotes = connections.contains(where: \.socket.isBlocked) ? ["a connection is not read"] : []
        let publishers = connections.allSatisfy(\.isConfirmed) ? [] : ["a publisher to a new queue"]
        let closing = connectionClients.allSatisfy(\.isSettled) ? [] : ["a connection does not finish closing"]
        let unsettledWorkloads = workloads.filter { !$0.isSettled }.map(\.description)
        return (blockedNotes + counts + changes + publishers + closing + unsettledWorkloads).joined(separator: ", ")
    }
    var unsettledGroup: GroupID? { workloads.first { !$0.isSettled }?.queue.group }
    var isIdle: Bool {
        workloads.allSatisfy(\.isIdle) && connections.allSatisfy(\.socket.hasReadAll)
            && connectionClients.allSatisfy(\.socket.hasReadAll)
    }

    func forget(_ workload: QueueWorkload) { workloads.removeAll { $0 === workload } }
    func forget(_ mover: QueueMover) { movers.removeAll { $0 === mover } }

    private var isServing: Bool { process.isAnnounced && process.broker.oldestTopology.user("guest") != nil }

    /// A new channel on one of two connections; nil before the node serves clients.
    func openChannel() -> SimulatedChannel? {
        guard isServing else { return nil }
        for connection in connections where !connection.isOpen && connection.isUnused { connection.leave() }
        connections.removeAll { !$0.isOpen && $0.isUnused }
        if let open = connections.last, open.isOpen, connections.count > 1 || random.oneIn(2) {
            return (connections.first { $0.isOpen && random.oneIn(2) } ?? open).openChannel()
        }
        let connection = SimulatedConnection(newSocket())
        connections.append(connection)
        return connection.openChannel()
    }

    /// A connection that no other client uses; nil before the node serves clients.
    func openConnection(vhost: String = "/") -> SimulatedConnection? {
        guard let socket = openSocket() else { return nil }
        dedicatedConnections.removeAll { !$0.socket.isConnected }
        dedicatedConnections.append(SimulatedConnection(socket, vhost: vhost))
        return dedicatedConnections.last
    }

    func openSocket() -> SimulatedSocket? { isServing ? newSocket() : nil }

    /// A socket to any of the event loops. One client in four reads slowly.
    private func newSocket() -> SimulatedSocket {
        let isSlow = random.oneIn(4) && !simulation.plan.load.isSteady
        let delay = Interval.microseconds(isSlow ? random.next(below: 100_000) : 10)
        return SimulatedSocket(process, readDelay: delay)
    }

    // MARK: Load

    private func scheduleOperation() {
        let mean = simulation.plan.operation.nanoseconds
        process.loop(after: Interval(nanoseconds: mean / 4 + random.next(below: mean * 3 / 2))) { [unowned self] in
            if simulation.isDraining {
                drain()
            } else if !simulation.plan.load.clientsRest || simulation.queueChecker.confirmedCount == 0 {
                for _ in 0...random.next(below: simulation.plan.burst) { operate() }
            }
            scheduleOperation()
        }
    }

    private var queues: [QueueRecord] {
        // Some queues are reserved for other workloads, most of them only until the final phase.
        process.broker.oldestTopology.queues(vhost: "/").filter {
            $0.name != ClientPool.temporaryQueue && $0.type != .stream && !LinkRoute.isQueue($0.name)
                && !LeasedQueues.contains($0)
                && !TransactionWorkload.reserves($0.name, isDraining: simulation.isDraining)
                && (simulation.isDraining || !FreshQueues.contains($0) && $0.name != PolicyRounds.queue)
                && (simulation.isDraining || !RetryCycle.contains($0.name) && !FailingServices.contains($0.name))
                && (simulation.isDraining || $0.name != ScriptedQueue.name)
        }
    }

    private func operate() {
        guard let queue = random.element(of: queues) else { return }
        simulation.countOperation()
        if simulation.plan.isMoved(queue.name) { move(queue) }
        let existing = workloads.filter { $0.isOpen && $0.queue.group == queue.group }
        if existing.count < workloadsPerQueue {
            open(queue)
        } else if random.next(below: 1_000) < simulation.plan.reads {
            readCounts(of: queue)
        } else {
            random.pick(from: existing).operate()
        }
    }

    /// Connects a new workload for `queue`; nil before the node serves clients.
    @discardableResult func open(_ queue: QueueRecord, speaksSTOMP: Bool = false) -> QueueWorkload? {
        let client =
            speaksSTOMP ? openSTOMPClient() : choosesAMQP10(for: queue) ? openAMQP10Client(queue) : openAMQPClient()
        guard let client else { return nil }
        let workload = QueueWorkload(self, client, queue)
        workloads.append(workload)
        return workload
    }

    private func openAMQPClient() -> (any SimulatedClient)? { openChannel().map { SimulatedAMQPClient($0) } }

    private func openSTOMPClient() -> (any SimulatedClient)? {
        guard isServing, let client = SimulatedSTOMPClient(newSocket(), seed: random.next()) else { return nil }
        return adopt(client)
    }

    /// In a run with AMQP 1.0, three clients in four speak it, unless the queue needs exclusive consumers.
    private func choosesAMQP10(for queue: QueueRecord) -> Bool {
        simulation.options.hasAMQP10 && !simulation.plan.profile(of: queue.name).isExclusive && !random.oneIn(4)
    }

    private func openAMQP10Client(_ queue: QueueRecord) -> (any SimulatedClient)? {
        guard isServing, let client = SimulatedAMQP10Client(newSocket(), queue: queue, seed: random.next()) else {
            return nil
        }
        return adopt(client)
    }

    private func adopt(_ client: any SimulatedConnectionClient) -> any SimulatedClient {
        connectionClients.removeAll(where: \.isGone)
        connectionClients.append(client)
        return client
    }

    private func move(_ queue: QueueRecord) {
        guard !movers.contains(where: \.isOpen), let target = process.broker.oldestTopology.queue("q1"),
            let channel = openChannel()
        else { return }
        movers.append(QueueMover(self, channel, from: queue, to: target))
    }

    func readCounts(of queue: QueueRecord) {
        let since = simulation.queueChecker.applied(of: queue.group)
        pendingCountRequests += 1
        process.broker.anyLoop().gateway.queues.counts(of: queue) { [unowned self] answer in
            pendingCountRequests -= 1
            guard case .counts(let counts) = answer else { return }
            simulation.queueChecker.read(queue.group, since: since, ready: counts.ready, held: counts.unacknowledged)
        }
    }

    /// Gives every queue a consumer on this node, for the final phase.
    private func drain() {
        for queue in queues {
            guard !simulation.plan.isMoved(queue.name) else {
                move(queue)
                continue
            }
            let existing = workloads.first { $0.isOpen && $0.queue.group == queue.group }
            (existing ?? open(queue))?.drain()
        }
    }

    // MARK: Metadata

    func tick() {
        ticks += 1
        if ticks % 5 == 1 && hasOwnLoad { declareQueues() }
    }

    /// Declares the missing queues. The last queue is declared only in the second half of the run.
    private func declareQueues() {
        if !(adminChannel?.isOpen ?? false) { adminChannel = openChannel() }
        guard let adminChannel, adminChannel.isSettled else { return }
        let plan = simulation.plan
        let topology = process.shard.topology
        if plan.hasDeadLetters {
            guard topology.queue(QueueProfile.deadLetters) != nil,
                !topology.bindings(source: QueueProfile.deadLetters, vhost: "/").isEmpty
            else { return declareDeadLetterQueue(adminChannel) }
        }
        for number in 1...plan.queues {
            let name = "q\(number)"
            guard topology.queue(name) == nil else { continue }
            if number == plan.queues && number > 1 && !simulation.isHalfway { continue }
            declare(name, plan.profile(of: name).arguments, adminChannel)
        }
        if plan.policies != nil && topology.queue(PolicyRounds.queue) == nil {
            declare(PolicyRounds.queue, QueueProfile.plain.arguments, adminChannel)
        }
        if plan.hasPair && !isPairBound && topology.queue("q2") != nil { bindPair(adminChannel) }
        guard simulation.hasFaults, simulation.options.scenario == nil, random.oneIn(20) else { return }
        // One queue is declared and deleted repeatedly, so that Raft groups are created and removed under faults.
        if topology.queue(ClientPool.temporaryQueue) != nil {
            adminChannel.sendRequest(.queueDelete(QueueDelete(queue: ClientPool.temporaryQueue)))
        } else if process.shard.topologyApplied.rawValue % 2 == 0 {
            declare(ClientPool.temporaryQueue, [:], adminChannel)
        } else {
            // A transient queue has a replica on this node only.
            adminChannel.sendRequest(.queueDeclare(QueueDeclare(queue: ClientPool.temporaryQueue, autoDelete: true)))
        }
        simulation.countOperation()
    }

    private func declareDeadLetterQueue(_ adminChannel: SimulatedChannel) {
        let name = QueueProfile.deadLetters
        adminChannel.sendRequest(.exchangeDeclare(ExchangeDeclare(exchange: name, type: "fanout", durable: true)))
        declare(name, QueueProfile.plain.arguments, adminChannel)
        adminChannel.sendRequest(.queueBind(QueueBind(queue: name, exchange: name)))
    }

    /// Whether this node knows both bindings of `pair`. An unreachable node may route by outdated bindings.
    var isPairBound: Bool { process.broker.oldestTopology.bindings(source: ClientPool.pair, vhost: "/").count == 2 }

    private func bindPair(_ adminChannel: SimulatedChannel) {
        let name = ClientPool.pair
        adminChannel.sendRequest(.exchangeDeclare(ExchangeDeclare(exchange: name, type: "fanout", durable: true)))
        adminChannel.sendRequest(.queueBind(QueueBind(queue: "q1", exchange: name)))
        adminChannel.sendRequest(.queueBind(QueueBind(queue: "q2", exchange: name)))
    }

    private func declare(_ name: String, _ arguments: FieldTable, _ adminChannel: SimulatedChannel) {
        var arguments = arguments
        if let replicas = simulation.plan.replicaCount(of: name) {
            arguments["x-quorum-initial-group-size"] = .int64(Int64(replicas))
        }
        adminChannel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        simulation.countOperation()
    }
}
