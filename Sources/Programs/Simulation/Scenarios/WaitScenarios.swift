import AMQP
import Gateway
import GatewayHost
import Primitives
import Replication
import Topology

/// Scenarios that bound how long the clients of healthy nodes wait.
struct WaitScenarios: SimulationComponent {
    static let invariant = "bounded waits"
    static let slowSync = Interval.milliseconds(20)
    /// Bytes per second.
    static let slowRate: UInt64 = 2_000_000
    /// The time for an election and the request itself.
    private static let normalLimit = Interval.milliseconds(50)
    /// The time from a crash or a pause until the node's lease has expired, and a majority has acknowledged that.
    private static let fenceLimit = Interval.milliseconds(480)
    /// The failure timeout and a heartbeat interval.
    private static let detectionLimit = Interval.milliseconds(250)

    private typealias Request = (SimulatedChannel, _ done: @escaping () -> Void) -> Void

    private enum Fault: CaseIterable {
        case stop, kill, pause
    }

    /// Holds the result of a request that runs on a node's event loop.
    private final class Timing {
        var wait: Interval?
    }

    let script: Script
    var simulation: Simulation { script.simulation }

    private func begin(on node: NodeID, _ request: @escaping Request) throws -> Timing {
        let (process, timing, began) = (try script.process(node), Timing(), now)
        process.loop(after: .zero) { [unowned process] in
            guard let channel = process.clients.openChannel() else { return }
            request(channel) {
                timing.wait = process.now - began
                channel.close {}
            }
        }
        return timing
    }

    @discardableResult
    private func finish(_ timing: Timing, _ name: String, within limit: Interval) throws -> Interval {
        try script.wait("\(name) is answered", invariant: Self.invariant, step: .milliseconds(2)) { timing.wait != nil }
        let wait = timing.wait ?? .zero
        try script.require(
            wait <= limit, invariant: Self.invariant,
            "\(name) took \(wait.nanoseconds / 1_000_000) ms, and may take \(limit.nanoseconds / 1_000_000)")
        simulation.coverage.add(.timedRequest)
        return wait
    }

    // MARK: Requests

    private func sendRequest(_ method: Method) -> Request {
        { channel, done in channel.sendRequest(method) { _ in done() } }
    }

    private func declare(_ name: String) -> Request {
        sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true)))
    }

    private func bind(_ queue: ScriptedQueue, key: String) -> Request {
        sendRequest(.queueBind(QueueBind(queue: queue.record.name, exchange: "amq.direct", routingKey: key)))
    }

    private func publish(to queue: ScriptedQueue) -> Request {
        { channel, done in queue.publisher(on: channel) { _ in done() }(ScriptedQueue.messageSize) }
    }

    private func replace(_ name: String) throws -> Request {
        let old = try script.unwrap(simulation.topology.queue(name), "queue \(name)")
        queueChecker.deleted(old.group)
        return { channel, done in
            channel.process.broker.propose(.deleteQueue(vhost: "/", name: name, expected: old.id)) { _ in
                declare(name)(channel, done)
            }
        }
    }

    // MARK: Single faults

    /// Sends every kind of request through a surviving node at the moment of a fault, and again while the node starts.
    func timeRequestsAfterFaults() throws {
        let queue = try ScriptedQueue(script)
        let replaced = FreshQueues.prefix + "replaced"
        try finish(begin(on: NodeID(1), bind(queue, key: "old")), "a binding", within: Self.normalLimit)
        try finish(begin(on: NodeID(1), declare(replaced)), "a declaration", within: Self.normalLimit)

        func timeRequests(through node: NodeID, _ occasion: String, limit: Interval, fenced: Interval) throws {
            let uniqueName = "\(FreshQueues.prefix)\(now.nanoseconds)"
            let requests: [(name: String, request: Request, limit: Interval)] = [
                ("a new binding", bind(queue, key: uniqueName), fenced),
                ("an existing binding", bind(queue, key: "old"), limit),
                ("a deletion and declaration", try replace(replaced), fenced),
                ("a declaration", declare(uniqueName), limit),
                ("a count", sendRequest(.queueDeclare(QueueDeclare(queue: queue.record.name, passive: true))), limit),
                ("a publish", publish(to: queue), limit),
            ]
            let timings = try requests.map { try begin(on: node, $0.request) }
            for (timedRequest, timing) in zip(requests, timings) {
                try finish(timing, "\(timedRequest.name) \(occasion)", within: timedRequest.limit)
            }
        }

        for fault in Fault.allCases {
            for group in [GroupID.topology, queue.group] {
                try script.settle()
                let (victim, others) = try script.roles(in: group)
                let survivor = others[Int(random.next(below: 2))]
                try script.sleep(randomTime(.milliseconds(1), .milliseconds(100)))
                try inject(fault, on: victim)
                try timeRequests(
                    through: survivor, "after a \(fault) of \(victim)",
                    limit: Self.normalLimit + (fault == .pause ? Self.detectionLimit : .zero),
                    fenced: fault == .stop ? Self.normalLimit : Self.fenceLimit)
                guard fault != .pause else { continue }
                try script.sleep(.seconds(1))
                simulation.start(victim)
                var linkedNode: NodeID?
                try script.wait("\(victim) is linked", step: .microseconds(100)) {
                    linkedNode = try others.first { try script.process($0).shard.isLinked(victim) }
                    return linkedNode != nil
                }
                // The node stalls as if it were replaying a long log.
                try script.process(victim).stall(for: .milliseconds(800))
                try timeRequests(
                    through: linkedNode ?? survivor, "while \(victim) starts", limit: Self.normalLimit,
                    fenced: Self.normalLimit)
            }
        }
    }

    private func inject(_ fault: Fault, on node: NodeID) throws {
        let process = try script.process(node)
        switch fault {
        case .kill: script.kill(node)
        case .pause: process.pause(for: .seconds(2))
        case .stop:
            process.shard.at(now).balancer.handOver()
            process.setNeedsFlush()
            try script.wait("\(node) leads nothing") { process.shard.balancer.ledGroups == 0 }
            faults.exit(process)
            try script.wait("\(node) has exited", step: .milliseconds(1)) { !process.isAlive }
        }
    }

    // MARK: Slow disks

    /// A failover on idle disks takes one sync for the votes, and one for the first entry and the clients' commands.
    func countSyncsOfFailover() throws {
        let queue = try ScriptedQueue(script)
        var waits: [Interval] = []
        for _ in 0..<5 {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            script.kill(leader)
            let timings = try others.map { try begin(on: $0, publish(to: queue)) }
            let followerWaits = try timings.map { try finish($0, "a publish after a kill", within: Self.slowSync * 5) }
            waits.append(max(followerWaits[0], followerWaits[1]))
            simulation.start(leader)
        }
        // In the other trials, another group's election or sessions may have occupied a disk.
        let shortest = waits.min() ?? .zero
        try script.require(
            shortest <= Self.slowSync * 11 / 4, invariant: Self.invariant,
            "every failover took at least \(shortest.nanoseconds / 1_000_000) ms, which is three syncs or more")
    }

    /// A repeated declaration needs no sync. It must still see every acknowledged deletion, and wait until a new
    /// binding is in effect on all nodes.
    func repeatDeclarations() throws {
        let queue = try ScriptedQueue(script)
        let name = FreshQueues.prefix + "repeated"
        let exchange = sendRequest(.exchangeDeclare(ExchangeDeclare(exchange: name, type: "direct", durable: true)))
        func hasBinding(_ key: String, in topology: Topology) -> Bool {
            topology.bindings(source: "amq.direct", vhost: "/").contains { $0.routingKey == Bytes(key) }
        }
        func require(_ condition: Bool, _ detail: String) throws {
            try script.require(condition, invariant: "answers hold", detail)
        }
        let requests = [exchange, bind(queue, key: "old"), declare(name)]
        for request in requests { try finish(begin(on: NodeID(1), request), "a declaration", within: .seconds(1)) }
        try script.settle()
        let applied = simulation.topology.lastApplied
        for node in nodes {
            for request in requests { try finish(begin(on: node, request), "a repetition", within: Self.slowSync / 2) }
        }
        try require(simulation.topology.lastApplied == applied, "a repeated declaration was written")

        let (leader, others) = try script.roles(in: .topology)
        let (second, laggingNode) = (others[0], others[1])
        func setCut(_ isCut: Bool) {
            for (from, to) in [leader, second].flatMap({ [($0, laggingNode), (laggingNode, $0)] }) {
                if isCut { network.cut(from, to) } else { network.heal(from, to) }
            }
        }
        setCut(true)
        _ = try begin(on: leader, bind(queue, key: "new"))
        try script.wait("\(second) has the binding", step: .milliseconds(1)) {
            hasBinding("new", in: try script.process(second).shard.topology)
        }
        try finish(begin(on: second, bind(queue, key: "new")), "a repeated binding", within: .seconds(3))
        try require(
            !script.process(laggingNode).broker.loop.lease.isHeld, "\(laggingNode) lacks a binding, but has a lease")
        let removals: [Method] = [
            .exchangeDelete(ExchangeDelete(exchange: name)),
            .queueUnbind(QueueUnbind(queue: queue.record.name, exchange: "amq.direct", routingKey: "old")),
        ]
        for removal in removals {
            try finish(begin(on: leader, sendRequest(removal)), "a deletion", within: .seconds(2))
        }
        let timings = try requests.prefix(2).map { try begin(on: laggingNode, $0) }
        try script.sleep(.milliseconds(100))
        setCut(false)
        for timing in timings { try finish(timing, "a declaration after a deletion", within: .seconds(5)) }
        try require(
            topology.exchange(name, vhost: "/") != nil && hasBinding("old", in: topology),
            "\(laggingNode) answered a declaration that had no effect after a deletion")

        // The lagging node still has its lease when it is cut off. Routing shows a removal before it is answered, so
        // a client may declare the object again from then on.
        for (removal, request) in zip(removals, requests) {
            try script.settle()
            try script.sleep(.seconds(3))
            try finish(begin(on: laggingNode, request), "a repetition", within: Self.slowSync / 2)
            setCut(true)
            _ = try begin(on: leader, sendRequest(removal))
            try script.wait("\(leader) has applied the removal", step: .milliseconds(1)) {
                let topology = try script.process(leader).shard.topology
                return topology.exchange(name, vhost: "/") == nil || !hasBinding("old", in: topology)
            }
            let timing = try begin(on: laggingNode, request)
            try script.sleep(.milliseconds(100))
            setCut(false)
            try finish(timing, "a declaration after a deletion", within: .seconds(5))
            try require(
                topology.exchange(name, vhost: "/") != nil && hasBinding("old", in: topology),
                "\(laggingNode) answered from memory after a deletion")
        }

        for node in others { script.kill(node) }
        try script.sleep(.seconds(1))
        let waiting = try requests.prefix(2).map { try begin(on: leader, $0) }
        try script.sleep(.seconds(20))
        for node in others { simulation.start(node) }
        for timing in waiting { try finish(timing, "a repetition without a majority", within: .seconds(30)) }
    }

    /// The leader's disk is fast, and its busy queues offer more than the followers' disks can write.
    func timeQuietQueueBesideBusyOnes() throws {
        let leader = NodeID(1)
        let quiet = try ScriptedQueue(script)
        let end = now + .seconds(9)
        for number in 1...3 {
            let busy = try ScriptedQueue(script, name: "\(ScriptedQueue.name)-\(number)")
            _ = try begin(on: leader) { channel, done in keepBusy(busy, on: channel, until: end, done) }
        }
        try script.sleep(.seconds(6))
        var waits: [Interval] = []
        while now < end {
            let timing = try begin(on: leader, publish(to: quiet))
            waits.append(try finish(timing, "a publish to a quiet queue", within: .milliseconds(1_500)))
        }
        let median = waits.sorted()[waits.count / 2]
        try script.require(
            median <= .milliseconds(500), invariant: Self.invariant,
            "half of the publishes to a quiet queue took \(median.nanoseconds / 1_000_000) ms or more")
    }

    /// Offers half of the followers' rate, with at most 2 MB unconfirmed.
    private func keepBusy(
        _ queue: ScriptedQueue, on channel: SimulatedChannel, until end: Instant, _ done: @escaping () -> Void
    ) {
        var unconfirmed = 0
        let send = queue.publisher(on: channel) { unconfirmed -= $0 }
        func nextStep() {
            guard now < end || unconfirmed > 0 else { return done() }
            if now < end && unconfirmed < 100 {
                unconfirmed += 1
                send(Int(Self.slowRate / 100))
            }
            channel.process.loop(after: .milliseconds(20), nextStep)
        }
        nextStep()
    }
}
