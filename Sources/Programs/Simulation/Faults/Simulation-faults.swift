import GatewayHost
import Primitives
import Raft
import Replication
import Topology

extension Simulation {
    func beginFaults() {
        chain(plan.crash) { [unowned self] in
            crash(anyNode, isMachine: random.oneIn(3))
        }
        chain(plan.crashAll) { [unowned self] in
            let isMachine = random.oneIn(2)
            for node in nodes { crash(node, isMachine: isMachine) }
        }
        chain(plan.pause) { [unowned self] in
            process(anyNode)?.pause(for: some(.milliseconds(20), .seconds(4)))
        }
        chain(plan.loopStall) { [unowned self] in
            guard let process = process(anyNode) else { return }
            let time = some(.milliseconds(20), .seconds(4))
            guard let alone = pick(Array(process.broker.executors.dropFirst())), !random.oneIn(3) else {
                return process.stall(for: time)
            }
            process.stallAlone(alone, for: time)
        }
        chain(plan.partition) { [unowned self] in partition() }
        chain(plan.linkReset) { [unowned self] in
            let (a, b) = anyPair
            network.reset(a, b)
        }
        chain(plan.connectionDrop) { [unowned self] in
            let (a, b) = anyPair
            network.dropConnection(a, b, shard: Int(random.next(below: UInt64(options.shards))))
        }
        chain(plan.slowDisk) { [unowned self] in
            let node = anyNode
            process(node)?.diskSlowness = 1 << (1 + random.next(below: 9))
            scheduler.after(some(.milliseconds(100), .seconds(5))) { [unowned self] in
                process(node)?.diskSlowness = 1
            }
        }
        chain(plan.slowLink) { [unowned self] in
            let (a, b) = anyPair
            let factor: UInt64 = 1 << (1 + random.next(below: 8))
            network.setSlowness(factor, a, b)
            if random.oneIn(2) { network.setSlowness(factor, b, a) }
            scheduler.after(some(.milliseconds(100), .seconds(5))) { [unowned self] in
                network.setSlowness(1, a, b)
                network.setSlowness(1, b, a)
            }
        }
        chain(plan.load.limits.memoryPressure) { [unowned self] in
            process(anyNode)?.broker.resources.pressureUntil = now + some(.milliseconds(200), .seconds(4))
        }
        cluster.releases.beginUpgrade()
        applications?.beginFaults()
        beginDamage()
        beginStoreFaults()
        OperatorActions(self).begin()
        beginMoves()
        ZoneFaults(simulation: self).begin()
        chain(plan.disks.majority) { [unowned self] in loseMajority() }
        chain(plan.rounds) { [unowned self] in rounds.turn() }
        chain(plan.freshQueues) { [unowned self] in if checksMetadata { freshQueues.turn() } }
        chain(plan.freshQueues.map { $0 * 40 }) { [replaced = ReplacedQueues(self)] in replaced.turn() }
        chain(plan.freshQueues.map { $0 * 2 }) { [unowned self, bindings = BindingRounds(self)] in
            if checksMetadata { bindings.turn() }
        }
        chain(plan.leasedQueues) { [leased = LeasedQueues(self)] in leased.turn() }
        chain(plan.policies) { [unowned self, policies = PolicyRounds(self)] in if checksMetadata { policies.turn() } }
        chain(retryCycle) { [unowned self] in RetryCycle.turn(self) }
        chain(retryCycle) { [unowned self] in FailingServices.turn(self) }
        chain(plan.stop) { [unowned self] in
            if let process = process(anyNode) { stop(process) }
        }
        chain(plan.transfer) { [unowned self] in
            guard let process = process(anyNode) else { return }
            let target = anyNode
            process.loop(after: .zero) { [unowned self] in transfer(from: process, to: target) }
        }
        chain(plan.clocks.jump) { [unowned self] in
            coverage.add(.clockJump)
            let lead = random.next(below: plan.clocks.largestSkew)
            let isBehind = plan.clocks.mayBeSlow && random.oneIn(4)
            clocks.skew(anyNode, to: isBehind ? lead % WallClocks.slowness : WallClocks.slowness + lead)
        }
        revive()
    }

    /// Whether a metadata change must be visible on other nodes. The first release does not guarantee that.
    private var checksMetadata: Bool { checker.topology.isEnabled(.returningStores) }

    /// Transfers one of the process's leaderships, and cancels the transfer after 300 ms.
    private func transfer(from process: SimulatedProcess, to target: NodeID) {
        let led = process.replicaGroups.filter { process.shard(of: $0).replicaState(of: $0)?.role == .leader }
        guard let group = pick(led) else { return }
        process.shard.workers.run(for: group) { $0.inspector.transfer(group, to: target) }
        process.setNeedsFlush()
        process.loop(after: .milliseconds(300)) {
            process.shard.workers.run(for: group) { $0.inspector.transfer(group, to: nil) }
            process.setNeedsFlush()
        }
    }

    /// Stops a process gracefully, after trying to transfer its leaderships.
    func stop(_ process: SimulatedProcess, attempts: Int = 15) {
        process.loop(after: .milliseconds(20)) { [unowned self] in
            guard hasFaults else { return process.revive() }
            guard process.shard.balancer.ledGroups > 0, attempts > 0 else {
                return exit(process)
            }
            process.shard.balancer.handOver(now: now)
            process.setNeedsFlush()
            stop(process, attempts: attempts - 1)
        }
    }

    /// Ends a process after its leadership transfers. Must be called on the process's event loop.
    func exit(_ process: SimulatedProcess) {
        coverage.add(.orderlyStop)
        if plant != .leaseKeptAtStop { process.broker.wiring.stop() }
        process.driver.stop()
        // Its last messages arrive before its connections are closed.
        scheduler.after(.milliseconds(2)) { [unowned self] in
            guard process.isAlive else { return }
            crash(process.node, isMachine: false)
            if !hasFaults { start(process.node) }
        }
    }

    func hit(_ node: NodeID) {
        switch random.next(below: 6) {
        case 0: process(node)?.pause(for: some(.milliseconds(20), .seconds(2)))
        case 1: isolate(node, isOneWay: false)
        case 2: isolate(node, isOneWay: true)
        case 3:
            crash(node, isMachine: random.oneIn(2))
            crash(anyNode, isMachine: random.oneIn(2))
        default: crash(node, isMachine: random.oneIn(2))
        }
    }

    /// Drops all outgoing traffic of a node, and crashes it soon after.
    func mute(_ node: NodeID) {
        let others = nodes.filter { $0 != node }
        for other in others { network.cut(node, other) }
        scheduler.after(Interval(nanoseconds: random.next(below: 1 << (18 + random.next(below: 8))))) {
            [unowned self] in
            guard hasFaults else { return }
            crash(node, isMachine: random.oneIn(2))
            for other in others { network.heal(node, other) }
        }
    }

    /// A random node. In a large cluster, the members of busy groups are chosen more often than the idle nodes.
    var anyNode: NodeID {
        if plan.layout.isLarge, random.oneIn(2), let node = pick(cluster.busyNodes) { return node }
        return NodeID(UInt16(1 + random.next(below: UInt64(size))))
    }

    private var anyPair: (NodeID, NodeID) {
        let a = anyNode
        var b = anyNode
        while b == a { b = anyNode }
        return (a, b)
    }

    /// Returns a random duration between `low` and `high`, biased towards short ones.
    func some(_ low: Interval, _ high: Interval) -> Interval {
        let span = high.nanoseconds - low.nanoseconds
        return low + Interval(nanoseconds: min(random.next(below: span), random.next(below: span)))
    }

    /// Repeats an action at random intervals with this mean, until the faults end.
    func chain(_ mean: Interval?, _ action: @escaping () -> Void) {
        guard let mean else { return }
        scheduler.after(Interval(nanoseconds: random.next(below: 2 * mean.nanoseconds))) { [unowned self] in
            guard hasFaults else { return }
            if now >= faultsPausedUntil { action() }
            chain(mean, action)
        }
    }

    /// Keeps restarting the nodes that are down, after random delays.
    private func revive() {
        scheduler.after(.milliseconds(20)) { [unowned self] in
            guard hasFaults else { return }
            for node in nodes where process(node) == nil && random.oneIn(30) { start(node) }
            revive()
        }
    }

    /// Cuts a link for about a second, during the handshake of a heartbeat connection. The dialling node abandons that
    /// connection and opens another one, before the rest of the first handshake arrives.
    private func interruptHandshake() {
        let (a, b) = anyPair
        process(a)?.dialHeartbeats(to: b)
        cut([(a, b), (b, a)], for: some(.seconds(1), .milliseconds(1_500)))
    }

    private func partition() {
        if random.oneIn(5) { return interruptHandshake() }
        switch random.next(below: 4) {
        case 0:
            let (a, b) = anyPair
            cut([(a, b)])
        case 1:
            let (a, b) = anyPair
            cut([(a, b), (b, a)])
        case 2: isolate(anyNode, isOneWay: true)
        case 3 where size > 3:
            // The cluster splits into two sides, of which one is a majority.
            let side = nodes.filter { _ in random.oneIn(2) }
            let others = nodes.filter { !side.contains($0) }
            cut(side.flatMap { a in others.flatMap { b in [(a, b), (b, a)] } })
        default: isolate(anyNode, isOneWay: false)
        }
    }

    func isolate(_ node: NodeID, isOneWay: Bool) {
        let others = nodes.filter { $0 != node }
        let isDeaf = random.oneIn(2)
        var directions: [(NodeID, NodeID)] = []
        for other in others {
            if !isOneWay || isDeaf { directions.append((other, node)) }
            if !isOneWay || !isDeaf { directions.append((node, other)) }
        }
        cut(directions)
    }

    func cut(_ directions: [(NodeID, NodeID)], for duration: Interval? = nil) {
        for (from, to) in directions {
            trace.note(from, "cut", UInt64(to.rawValue), 0)
            network.cut(from, to)
        }
        scheduler.after(duration ?? some(.milliseconds(50), .seconds(6))) { [unowned self] in
            guard hasFaults else { return }
            for (from, to) in directions {
                trace.note(from, "healed", UInt64(to.rawValue), 0)
                network.heal(from, to)
            }
        }
    }
}
