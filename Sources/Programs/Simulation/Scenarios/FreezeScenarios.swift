import AMQP
import Primitives
import QuorumQueue
import Replication

/// What a frozen or killed node costs the clients of the other nodes.
struct FreezeScenarios: SimulationComponent {
    static let reclaimInvariant = "a reclaimed message has one owner"
    static let hop = Interval.milliseconds(10)
    static let sync = Interval.milliseconds(1)

    let script: Script
    var simulation: Simulation { script.simulation }

    // MARK: Held jobs

    /// A consumer of the queue `jobs`, with a prefetch count of 1.
    private final class Worker {
        let channel: SimulatedChannel
        private(set) var redeliveredFlags: [Bool] = []

        init(on node: NodeID, _ run: TenantScript, isTransactional: Bool = false) throws {
            channel = try run.connect(to: node).openChannel()
            channel.onMethod = { [weak self] in
                if case .basicDeliver(let delivery) = $0.method { self?.redeliveredFlags.append(delivery.redelivered) }
            }
            try run.sendRequest(
                (isTransactional ? [.txSelect(TxSelect())] : []) + [
                    .basicQos(BasicQos(prefetchCount: 1)), .basicConsume(BasicConsume(queue: "jobs", consumerTag: "w")),
                ], on: channel)
        }

        func acknowledge() { channel.send(.basicAck(BasicAck(deliveryTag: UInt64(redeliveredFlags.count)))) }
    }

    func freezeWorkers() throws {
        let leader = pick(nodes) ?? NodeID(1)
        let run = try TenantScript(
            script, declaring: ["jobs", "results"].map { TenantScript.queue($0) }, through: leader)
        let frozen = NodeID(3)
        func giveJob(isTransactional: Bool) throws -> Worker {
            let worker = try Worker(on: frozen, run, isTransactional: isTransactional)
            try run.publish(1, through: NodeID(1)) { _, channel in run.send(to: "", key: "jobs", on: channel) }
            try script.wait("the worker has its job") { worker.redeliveredFlags == [false] }
            return worker
        }
        // Without another consumer, the job stays, and its transaction commits.
        let lone = try giveJob(isTransactional: true)
        try script.process(frozen).pause(for: .seconds(8))
        lone.acknowledge()
        try run.sendRequest([.txCommit(TxCommit())], on: lone.channel)
        try requireJobs(0, in: run)
        try close(lone)
        for (isTransactional, silence) in [(false, Silence.pause), (true, .pause), (true, .cut), (true, .diskStall)] {
            let first = try giveJob(isTransactional: isTransactional)
            let second = try Worker(on: NodeID(2), run)
            func finishJob() {
                first.acknowledge()
                guard isTransactional else { return }
                run.send(to: "", key: "results", on: first.channel)
                first.channel.send(.txCommit(TxCommit()))
            }
            try begin(silence, of: frozen)
            try script.sleep(.seconds(2))
            if silence == .cut { finishJob() }
            try script.sleep(.seconds(3))
            try script.require(second.redeliveredFlags.isEmpty, invariant: "short pauses", "the job has moved early")
            try script.wait("the job moves", invariant: "liveness", within: .seconds(silence == .diskStall ? 4 : 1)) {
                second.redeliveredFlags == [true]
            }
            if silence != .cut { finishJob() }
            simulation.coverage.add(.reclaimedMessage)
            try script.sleep(.seconds(6))
            try script.require(
                first.channel.isOpen != isTransactional && run.count("results") == 0, invariant: Self.reclaimInvariant,
                isTransactional ? "the late transaction has committed" : "a late acknowledgement has closed its channel"
            )
            try requireJobs(1, in: run)
            second.acknowledge()
            for worker in [second, first] { try close(worker) }
            try requireJobs(0, in: run)
        }
        if leader != frozen { try loseAnswerOfGet(on: frozen, run) }
        try run.end()
    }

    private enum Silence { case pause, cut, diskStall }

    private func begin(_ silence: Silence, of node: NodeID) throws {
        switch silence {
        case .pause: try script.process(node).pause(for: .seconds(8))
        case .cut: faults.cut(nodes.filter { $0 != node }.flatMap { [(node, $0), ($0, node)] }, for: .seconds(8))
        case .diskStall: try script.process(node).diskStalledUntil = now + .seconds(10)
        }
    }

    /// The message of a get goes to a worker before it has reached the client, which must still be answered.
    private func loseAnswerOfGet(on node: NodeID, _ run: TenantScript) throws {
        let channel = try run.connect(to: node).openChannel()
        let get = Method.basicGet(BasicGet(queue: "jobs"))
        try run.sendRequest([get], on: channel)
        try run.publish(1, through: NodeID(1)) { _, channel in run.send(to: "", key: "jobs", on: channel) }
        var isAnswered = false
        faults.cut(nodes.filter { $0 != node }.map { ($0, node) }, for: .seconds(8))
        channel.sendRequest(get) { _ in isAnswered = true }
        try script.wait("the queue has applied the get") { try run.machine("jobs").messagesUnacknowledged == 1 }
        try begin(.cut, of: node)
        let worker = try Worker(on: NodeID(2), run)
        try script.wait("the job moves") { worker.redeliveredFlags == [true] }
        try script.wait("the get is answered", invariant: "liveness", within: .seconds(10)) { isAnswered }
    }

    private func close(_ worker: Worker) throws {
        if worker.channel.isOpen { worker.channel.close {} }
        try script.settle()
        try script.sleep(.seconds(1))
    }

    private func requireJobs(_ expected: Int, in run: TenantScript) throws {
        let machine = try run.machine("jobs")
        let count = machine.messagesReady + machine.messagesUnacknowledged
        try script.require(
            count == expected, invariant: Self.reclaimInvariant, "\(count) jobs are left, not \(expected)")
    }

    // MARK: Elections

    func failLeaders() throws {
        let queue = try ScriptedQueue(script)
        for _ in 0..<5 {
            // Lateness takes 60 ms, and each node's detector runs every 15 ms.
            try requireFailover(of: queue, within: .milliseconds(75) + Self.hop * 9 + Self.sync * 4) {
                try script.process($0).pause(for: .milliseconds(800))
            }
            try script.sleep(.seconds(2))
        }
        for _ in 0..<6 {
            // Eight hops, and less than a ninth for the syncs and the jitter.
            try requireFailover(of: queue, within: Self.hop * 9, script.kill)
            for node in nodes { simulation.start(node) }
            try script.wait("all nodes are ready") { processes.allSatisfy(\.isReady) }
            try script.settle()
        }
        // A CPU quota stops the leader for most of each period. That must cause only a few elections.
        let electionsBefore = simulation.totals.elections
        let publishers = try nodes.map { try SteadyPublisher(to: queue, on: $0, script) }
        for _ in 0..<100 {
            try script.process(try script.roles(in: queue.group).leader).pause(for: .milliseconds(85))
            try script.sleep(.milliseconds(100))
        }
        for publisher in publishers { publisher.stop() }
        let count = simulation.totals.elections - electionsBefore
        try script.require(count <= 12, invariant: "needless elections back off", "short pauses caused \(count)")
        try queue.purge(through: NodeID(1))
    }

    private func requireFailover(of queue: ScriptedQueue, within limit: Interval, _ fail: (NodeID) throws -> Void)
        throws
    {
        let (leader, others) = try script.roles(in: queue.group)
        let publisher = try SteadyPublisher(to: queue, on: pick(others) ?? others[0], script)
        try script.sleep(randomTime(.milliseconds(200), .milliseconds(300)))
        let (failedAt, sentCount) = (now, publisher.sentCount)
        try fail(leader)
        try script.wait("a new leader confirms", invariant: "fast failovers", within: limit, step: .microseconds(200)) {
            publisher.confirmedCount > sentCount
        }
        simulation.trace.log("the failover took \((now - failedAt).nanoseconds / 1_000) µs")
        simulation.coverage.add(.timedRequest)
        publisher.stop()
        try script.sleep(.seconds(1))
    }

    /// Publishes a message every two milliseconds.
    private final class SteadyPublisher {
        private(set) var sentCount = 0
        private(set) var confirmedCount = 0
        private var isStopped = false
        private var channel: SimulatedChannel?

        init(to queue: ScriptedQueue, on node: NodeID, _ script: Script) throws {
            let process = try script.process(node)
            try script.wait("a client connects to \(node)") {
                channel = process.clients.openChannel()
                return channel != nil
            }
            let publish = queue.publisher(on: try script.unwrap(channel, "channel")) { [weak self] in
                self?.confirmedCount += $0
            }
            send(with: publish, on: process)
        }

        private func send(with publish: @escaping (Int) -> Void, on process: SimulatedProcess) {
            process.loop(after: .milliseconds(2)) { [weak self, unowned process] in
                guard let self, !isStopped else { return }
                sentCount += 1
                publish(MessageStamp.size)
                send(with: publish, on: process)
            }
        }

        func stop() {
            isStopped = true
            channel?.close {}
        }
    }
}
