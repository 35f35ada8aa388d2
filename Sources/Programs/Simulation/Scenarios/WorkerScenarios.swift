import Primitives
import QuorumQueue
import Replication
import Topology

/// Changes a queue's leader during speculative delivery (lookahead) to the queue's only consumer.
struct WorkerScenarios {
    /// Acknowledges each message at once, unless it is busy.
    private final class Worker {
        let process: SimulatedProcess
        var client: SimulatedAMQPClient?
        var received: [UInt64] = []
        var redelivered = 0
        var isBusy = false
        var unacknowledged: [UInt64] = []

        init(on process: SimulatedProcess) { self.process = process }

        func acknowledgeAll() {
            for tag in unacknowledged { _ = client?.settle(tag, as: .acknowledge, isCumulative: false) }
            unacknowledged = []
        }
    }

    private static let backlog = 400

    let script: Script
    private var simulation: Simulation { script.simulation }

    func failLeadersOfFastWorkers() throws {
        let queue = try ScriptedQueue(script)
        for round in 0..<6 {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            try queue.publish(Self.backlog, through: leader)
            let node = round.isMultiple(of: 2) ? leader : others[0]
            var worker = try start(on: node, queue, prefetch: 1 + round % 3)
            try script.wait("the worker is fast", step: .microseconds(100)) { worker.received.count >= 200 }
            let losesWorker = round == 0
            switch round / 2 {
            case 0: script.kill(leader)
            case 1: simulation.faults.cut(others.flatMap { [($0, leader), (leader, $0)] }, for: .seconds(2))
            default: try script.process(leader).pause(for: .seconds(2))
            }
            if losesWorker { worker = try start(on: others[1], queue, prefetch: 1) }
            try script.wait("the queue is drained", invariant: "liveness") {
                simulation.queueChecker.models[queue.group]?.live.isEmpty == true
            }
            try script.require(
                losesWorker || worker.received.count == Self.backlog && worker.redelivered == 0, invariant: "dedup",
                "a connected worker got \(worker.received.count) messages, \(worker.redelivered) of them redelivered")
            if round < 2 { simulation.start(leader) }
            try closeWorkers([worker], from: queue)
        }
    }

    /// Pauses the node of a single active worker until a standby takes over. The node's lease has expired by then, so
    /// the deposed leader must not deliver speculatively in response to an acknowledgement.
    func replacePausedWorker() throws {
        let queue = try ScriptedQueue(script, arguments: [("x-single-active-consumer", .bool(true))])
        for _ in 0..<4 {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            try queue.publish(Self.backlog, through: leader)
            let worker = try start(on: leader, queue, prefetch: 4)
            try script.wait("the worker is active", step: .microseconds(100)) { !worker.received.isEmpty }
            let standby = try start(on: others[0], queue, prefetch: 1)
            try script.wait("the worker is fast", step: .microseconds(100)) { worker.received.count >= 200 }
            worker.isBusy = true
            try script.sleep(.milliseconds(20))
            // The node handles the acknowledgements before its heartbeat thread notices the pause.
            worker.process.threadLag = .milliseconds(5)
            worker.process.loop(after: .zero) {
                worker.isBusy = false
                worker.acknowledgeAll()
                worker.process.pause(for: .seconds(9))
            }
            try script.wait("the standby takes over", invariant: "liveness") { !standby.received.isEmpty }
            let before = worker.received.count
            try script.wait("the queue is drained", invariant: "liveness") {
                simulation.queueChecker.models[queue.group]?.live.isEmpty == true
            }
            try script.settle()
            // Later messages may be assigned to the worker anew.
            let duplicateCount = Set(worker.received.dropFirst(before)).intersection(standby.received).count
            try script.require(
                duplicateCount == 0, invariant: "replaced consumers get nothing ahead",
                "the worker got \(duplicateCount) of its successor's messages")
            try closeWorkers([worker, standby], from: queue)
        }
    }

    /// The node of a fast worker dies, in a queue that does not deliver ahead.
    func killWorkerWithoutLookahead() throws {
        let queue = try ScriptedQueue(script, arguments: [("x-deliver-ahead", .bool(false))])
        let (leader, others) = try script.roles(in: queue.group)
        try queue.publish(Self.backlog, through: leader)
        let lostWorker = try start(on: leader, queue, prefetch: 1)
        try script.wait("the worker is fast", step: .microseconds(100)) { lostWorker.received.count >= 200 }
        script.kill(leader)
        let nextWorker = try start(on: others[0], queue, prefetch: 1)
        try script.wait("the queue is drained", invariant: "liveness") {
            simulation.queueChecker.models[queue.group]?.live.isEmpty == true
        }
        try script.require(
            nextWorker.redelivered <= 1, invariant: "one message in doubt",
            "\(nextWorker.redelivered) messages were redelivered")
        simulation.coverage.add(.workerWithoutLookahead)
        simulation.start(leader)
        try closeWorkers([nextWorker], from: queue)
    }

    private func closeWorkers(_ workers: [Worker], from queue: ScriptedQueue) throws {
        for worker in workers { worker.process.loop(after: .zero) { worker.client.take()?.close {} } }
        try script.wait("the workers have left") {
            simulation.queueChecker.models[queue.group]?.machine.consumerCount == 0
        }
    }

    private func start(on node: NodeID, _ queue: ScriptedQueue, prefetch: Int) throws -> Worker {
        let process = try script.process(node)
        let worker = Worker(on: process)
        let consumer = SimulatedConsumer("worker", prefetch: prefetch)
        try script.wait("a worker connects", step: .microseconds(200)) {
            process.loop(after: .zero) { [unowned process] in
                guard worker.client == nil, let channel = process.clients.openChannel() else { return }
                let client = SimulatedAMQPClient(channel)
                client.onEvent = { [weak worker] event in
                    guard case .delivered(let delivery, _) = event,
                        let message = simulation.queueChecker.delivered(
                            queue.group, by: process, consumer, isRedelivered: delivery.isRedelivered, delivery.body)
                    else { return }
                    worker?.received.append(message)
                    worker?.redelivered += delivery.isRedelivered ? 1 : 0
                    worker?.unacknowledged.append(delivery.tag)
                    if worker?.isBusy == false { worker?.acknowledgeAll() }
                }
                client.subscribe(consumer, to: queue.record.name)
                worker.client = client
            }
            return worker.client != nil
        }
        return worker
    }
}
