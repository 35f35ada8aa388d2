import Primitives
import QuorumQueue
import Replication
import Topology

/// Changes a queue's leader while its only consumer is sent messages ahead of its committed acknowledgements.
struct WorkerScenarios {
    /// Acknowledges each message at once.
    private final class Worker {
        var client: SimulatedAMQPClient?
        var received: [UInt64] = []
        var redelivered = 0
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
            case 1: simulation.cut(others.flatMap { [($0, leader), (leader, $0)] }, for: .seconds(2))
            default: try script.process(leader).pause(for: .seconds(2))
            }
            if losesWorker { worker = try start(on: others[1], queue, prefetch: 1) }
            try script.wait("the queue is drained", invariant: "liveness") {
                simulation.checker.models[queue.group]?.live.isEmpty == true
            }
            try script.require(
                losesWorker || worker.received.count == Self.backlog && worker.redelivered == 0, invariant: "dedup",
                "a connected worker got \(worker.received.count) messages, \(worker.redelivered) of them redelivered")
            try script.process(losesWorker ? others[1] : node).loop(after: .zero) { [worker] in
                worker.client.take()?.close {}
            }
            if round < 2 { simulation.start(leader) }
            try script.wait("the worker has left") {
                simulation.checker.models[queue.group]?.machine.consumerCount == 0
            }
        }
    }

    private func start(on node: NodeID, _ queue: ScriptedQueue, prefetch: Int) throws -> Worker {
        let (worker, process) = (Worker(), try script.process(node))
        let consumer = SimulatedConsumer("worker", prefetch: prefetch)
        try script.wait("a worker connects", step: .microseconds(200)) {
            process.loop(after: .zero) { [unowned process] in
                guard worker.client == nil, let channel = process.clients.openChannel() else { return }
                let client = SimulatedAMQPClient(channel)
                client.onEvent = { [unowned client, weak worker] event in
                    guard case .delivered(let delivery, _) = event,
                        let message = simulation.checker.delivered(
                            queue.group, by: process, consumer, isRedelivered: delivery.isRedelivered, delivery.body)
                    else { return }
                    worker?.received.append(message)
                    worker?.redelivered += delivery.isRedelivered ? 1 : 0
                    _ = client.settle(delivery.tag, as: .acknowledge, isCumulative: false)
                }
                client.subscribe(consumer, to: queue.record.name)
                worker.client = client
            }
            return worker.client != nil
        }
        return worker
    }
}
