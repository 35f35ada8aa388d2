import Primitives
import Topology

/// An application that outlives the node to which it is connected. It connects to another node, subscribes again, and
/// replaces every message that was left unconfirmed with a new one.
///
/// Each connection is a `QueueWorkload`, so all checks of clients apply. In the final phase the application must be
/// connected, and the broker must have answered all of its messages.
final class ReconnectingClient {
    private unowned let simulation: Simulation
    private let queue: String
    private let speaksSTOMP: Bool
    private var random: SeededRandom
    private weak var workload: QueueWorkload?
    private var node: NodeID?
    private var hasLostNode = false
    /// The number of messages to send again on the next connection.
    private var resendCount = 0

    /// Creates the clients of every fourth seed, with a separate generator. Two of the three speak STOMP. With a
    /// planted bug, every seed has them if the bug needs a STOMP client, and otherwise none does.
    static func clients(of simulation: Simulation) -> [ReconnectingClient] {
        let seed = simulation.options.seed
        let plan = simulation.plan
        guard simulation.plant?.needsSTOMP ?? seed.isMultiple(of: 4), !simulation.plan.load.isSteady else { return [] }
        var random = SeededRandom(seed: seed ^ 0xC11E_5EED)
        // The other queues admit only particular consumers.
        let queues = (1...plan.queues).map { "q\($0)" }.filter {
            !plan.isMoved($0) && !plan.profile(of: $0).isExclusive
        }
        guard !queues.isEmpty else { return [] }
        return (0..<3).map { index in
            let queue = random.pick(from: queues)
            return ReconnectingClient(simulation, queue: queue, speaksSTOMP: index > 0, seed: random.next())
        }
    }

    private init(_ simulation: Simulation, queue: String, speaksSTOMP: Bool, seed: UInt64) {
        self.simulation = simulation
        self.queue = queue
        self.speaksSTOMP = speaksSTOMP
        random = SeededRandom(seed: seed)
    }

    /// Describes a missing reconnection. The current connection's `ClientPool` reports its pending requests.
    var unfinishedWork: String? {
        hasLostNode ? "a client of \(queue) has not reconnected, and has \(resendCount) messages to send again" : nil
    }

    func start() {
        simulation.scheduler.after(.milliseconds(5 + random.next(below: 60))) { [unowned self] in
            nextStep()
            start()
        }
    }

    private func nextStep() {
        if !hasLostNode, workload?.isOpen == true, let process = node.flatMap(simulation.process) {
            return process.loop(after: .zero) { [unowned self] in
                guard !simulation.isDraining, let workload, workload.isOpen else { return }
                simulation.countOperation()
                workload.operate()
            }
        }
        let candidates = simulation.processes.filter { $0.node != node }
        guard !candidates.isEmpty, hasLostNode || !simulation.isDraining else { return }
        let process = random.pick(from: candidates)
        process.loop(after: .zero) { [unowned self, unowned process] in connect(to: process) }
    }

    private func connect(to process: SimulatedProcess) {
        // An attempt that waited for a stalled node may have been overtaken by another.
        guard hasLostNode || workload?.isOpen != true, let record = process.broker.oldestTopology.queue(queue),
            let workload = process.clients.open(record, speaksSTOMP: speaksSTOMP)
        else { return }
        self.workload?.onNodeDeath = { _ in }
        self.workload = workload
        node = process.node
        workload.onNodeDeath = { [unowned self] unconfirmed in
            hasLostNode = true
            resendCount = unconfirmed
        }
        if hasLostNode { simulation.coverage.add(.reconnection) }
        simulation.coverage.add(.resentMessage, UInt64(resendCount))
        workload.drain()
        for _ in 0..<resendCount { workload.publishOne() }
        hasLostNode = false
        resendCount = 0
    }
}
