import Primitives
import QuorumQueue
import Replication
import Topology

/// Interrupts a queue's only worker, which has a prefetch count of 1 and reconnects to another node.
struct WorkerScenarios {
    private enum Fault: CaseIterable { case freeze, kill, powerLoss }

    /// Acknowledges each job at once. It ignores the connections that it has given up.
    private final class Worker {
        var client: SimulatedAMQPClient?
        var jobs: [UInt64] = []

        var repeatCount: Int { jobs.count - Set(jobs).count }

        /// The number of jobs that first came after a later one.
        var lateCount: Int {
            jobs.indices.count { index in
                !jobs[..<index].contains(jobs[index]) && jobs[..<index].contains { $0 > jobs[index] }
            }
        }
    }

    private static let backlog = 60

    let script: Script
    private var simulation: Simulation { script.simulation }

    func interruptLoneWorkers() throws {
        let isSingleActive = simulation.options.seed.isMultiple(of: 2)
        let queue = try ScriptedQueue(script, arguments: [("x-single-active-consumer", .bool(isSingleActive))])
        for fault in Fault.allCases + Fault.allCases {
            let worker = try interruptWorker(of: queue, by: fault)
            try script.require(
                Set(worker.jobs).count == Self.backlog && worker.repeatCount <= 1
                    && worker.lateCount <= (isSingleActive ? 0 : 1),
                invariant: "one job in doubt", "across a \(fault), the worker got \(worker.jobs)")
            simulation.coverage.add(.interruptedWorker)
        }
    }

    /// The seed decides whether the worker is on the leader's node, and at which step of a commit the fault comes.
    private func interruptWorker(of queue: ScriptedQueue, by fault: Fault) throws -> Worker {
        try script.settle()
        let (leader, others) = try script.roles(in: queue.group)
        let node = simulation.random.oneIn(3) ? others[0] : leader
        try queue.publish(Self.backlog, through: leader)
        let worker = Worker()
        let lostProcess = try connect(worker, to: node, queue)
        try script.wait("the worker is busy", step: .microseconds(100)) { worker.jobs.count >= Self.backlog / 2 }
        try script.sleep(.microseconds(simulation.random.next(below: 6_000)))
        let lostClient = worker.client.take()
        switch fault {
        case .freeze:
            lostProcess.pause(for: .seconds(9))
            lostProcess.loop(after: .seconds(9)) { lostClient?.close {} }
        case .kill: script.kill(node)
        case .powerLoss:
            for node in simulation.nodes { simulation.crash(node, isPowerLoss: true) }
            for node in simulation.nodes { simulation.start(node) }
            try script.settle()
        }
        let process = try connect(worker, to: others[1], queue)
        try script.wait("the queue is drained", invariant: "liveness") {
            simulation.queueChecker.models[queue.group]?.live.isEmpty == true
        }
        if fault == .kill { simulation.start(node) }
        process.loop(after: .zero) { worker.client.take()?.close {} }
        try script.wait("the worker has left") {
            simulation.queueChecker.models[queue.group]?.machine.consumerCount == 0
        }
        return worker
    }

    private func connect(_ worker: Worker, to node: NodeID, _ queue: ScriptedQueue) throws -> SimulatedProcess {
        let process = try script.process(node)
        let consumer = SimulatedConsumer("worker", prefetch: 1)
        try script.wait("the worker connects", step: .microseconds(200)) {
            process.loop(after: .zero) { [unowned process] in
                guard worker.client == nil, let channel = process.clients.openChannel() else { return }
                let client = SimulatedAMQPClient(channel)
                client.onEvent = { [weak worker, weak client] event in
                    guard case .delivered(let delivery, _) = event, let worker, let client, worker.client === client,
                        let job = simulation.queueChecker.delivered(
                            queue.group, by: process, consumer, isRedelivered: delivery.isRedelivered, delivery.body)
                    else { return }
                    worker.jobs.append(job)
                    _ = client.settle(delivery.tag, as: .acknowledge, isCumulative: false)
                }
                client.subscribe(consumer, to: queue.record.name)
                worker.client = client
            }
            return worker.client != nil
        }
        return process
    }
}
