import AMQP
import Gateway
import GatewayHost
import Primitives
import QuorumQueue
import Topology

/// Pauses work queues, changes their policies, and requeues or deletes parked messages, through any node. In the final
/// phase it only ends long pauses and frees the groups that a parked message blocks.
struct WorkQueueOperator: SimulationComponent {
    unowned let simulation: Simulation

    /// In milliseconds.
    private static let longestTimedPause: UInt64 = 1_500
    private static let principal = Principal(name: "guest", tags: [])

    func start() {
        scheduler.after(.milliseconds(20 + random.next(below: 160))) {
            if let process = simulation.process(anyNode) {
                process.loop(after: .zero) { [unowned process] in nextStep(process) }
            }
            start()
        }
    }

    private func nextStep(_ process: SimulatedProcess) {
        let name = random.pick("q1", "q2", "q3")
        guard process.isAnnounced, let queue = process.broker.oldestTopology.queue(name),
            let model = queueChecker.models[queue.group]
        else { return }
        let operations = Operations(Access(process.broker.loop, Self.principal, vhost: "/"), within: .seconds(2))
        let isPausedIndefinitely = model.work.pausedUntil > model.time + Self.longestTimedPause
        let isGroupParked = model.live.values.contains(where: \.holdsGroup)
        func pause(until end: WallTime) {
            operations.pause(queue: name, until: end) { if case .success = $0 { simulation.coverage.add(.queuePause) } }
        }
        func unpark(_ action: BulkAction) {
            operations.perform(action, on: name) {
                if case .success = $0, isGroupParked { simulation.coverage.add(.parkedGroup) }
            }
        }
        guard !simulation.isDraining else {
            if isPausedIndefinitely { pause(until: .zero) }
            if isGroupParked { unpark(.purgeDeadLetters) }
            return
        }
        let profile = plan.profile(of: name)
        switch random.next(below: 20) {
        case 0..<10 where isPausedIndefinitely: pause(until: .zero)
        case 0: pause(until: QueueMachine.indefinitely)
        case 1:
            let clusterTime = model.time - model.work.clockLead
            pause(until: WallTime(milliseconds: clusterTime + random.next(below: Self.longestTimedPause)))
        case 10..<13 where plant == nil: changePolicy(of: name, profile.grouping, process)
        case 13..<15: take(from: name, process)
        case 15... where model.machine.messagesDead > 0 && profile.arguments["x-dead-letter-exchange"] == nil:
            unpark(random.pick(.purgeDeadLetters, .reviveDeadLetters))
        default: break
        }
    }

    private func changePolicy(of name: String, _ grouping: Grouping, _ process: SimulatedProcess) {
        var fields: [(String, TopologyValue)] = QueueProfile.limits(isGrouped: grouping != .never, &random)
            .map { ($0.name, .int($0.value)) }
        if grouping == .byPolicy { fields.append(("group-by", .string(random.pick("header:key", "header:tenant")))) }
        let policy = PolicyRecord(
            kind: .user, vhost: "/", name: name, pattern: "^\(name)$", scope: .queues,
            definition: TopologyArguments(fields))
        let clearsPolicy = fields.isEmpty || random.oneIn(4)
        process.broker.propose(clearsPolicy ? .deletePolicy(.user, vhost: "/", name: name) : .putPolicy(policy)) {
            if case .success = $0 { simulation.coverage.add(.limitPolicy) }
        }
    }

    /// Takes messages as an HTTP request does. They are requeued when the request ends.
    private func take(from name: String, _ process: SimulatedProcess) {
        let endpoints = ConnectionEndpoints(
            peerHost: "127.0.0.1", peerPort: 40_000, host: "127.0.0.1", port: 15_672, origin: .loopback)
        guard let connection = process.broker.loop.accept(.http, endpoints: endpoints) else { return }
        guard (try? connection.open("/", as: Self.principal)) != nil, let channel = try? connection.openChannel() else {
            return connection.disconnected()
        }
        let count = 1 + Int(random.next(below: 4))
        Operations(on: channel) { connection.isOpen }.take(from: name, count: count, bytes: 1_024) {
            if case .success(let messages) = $0, !messages.isEmpty { simulation.coverage.add(.takenMessage) }
        }
        process.loop(after: .milliseconds(100)) {
            channel.end()
            connection.disconnected()
        }
    }
}
