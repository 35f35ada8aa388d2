import GatewayHost
import Primitives
import Raft
import Replication
import Topology

/// Schedules all faults of the `FaultPlan`, and itself injects the process, clock and network faults.
final class FaultInjector: SimulationComponent {
    unowned let simulation: Simulation
    let membership: MembershipFaults
    private let freshQueues: FreshQueues
    /// The only node whose disk may currently be damaged, unmounted, lost or rolled back.
    var damagedNode = NodeID(1)
    var pausedUntil = Instant.zero
    /// The number of new leaders that still get a fault in this series, and the earliest start of the next series.
    private var leaderFaultsLeft: UInt64 = 0
    private var nextSeriesAt = Instant.zero

    init(_ simulation: Simulation) {
        self.simulation = simulation
        membership = MembershipFaults(simulation)
        freshQueues = FreshQueues(simulation)
    }

    var isActive: Bool { hasFaults && now >= pausedUntil }

    func begin() {
        every(plan.crash) { [unowned self] in simulation.crash(anyNode, isPowerLoss: random.oneIn(3)) }
        every(plan.crashAll) { [unowned self] in
            let isPowerLoss = random.oneIn(2)
            for node in nodes { simulation.crash(node, isPowerLoss: isPowerLoss) }
        }
        every(plan.pause) { [unowned self] in process(anyNode)?.pause(for: randomTime(.milliseconds(20), .seconds(7))) }
        every(plan.loopStall) { [unowned self] in
            guard let process = process(anyNode) else { return }
            let time = randomTime(.milliseconds(20), .seconds(4))
            guard let stalledLoop = pick(Array(process.broker.executors.dropFirst())), !random.oneIn(3) else {
                return process.stall(for: time)
            }
            process.stallAlone(stalledLoop, for: time)
        }
        every(plan.partition) { [unowned self] in partition() }
        every(plan.linkReset) { [unowned self] in
            let (a, b) = anyPair
            network.reset(a, b)
        }
        every(plan.connectionDrop) { [unowned self] in
            let (a, b) = anyPair
            network.dropConnection(a, b, shard: Int(random.next(below: UInt64(options.shards))))
        }
        every(plan.slowDisk) { [unowned self] in
            let node = anyNode
            process(node)?.diskSlowness = 1 << (1 + random.next(below: 9))
            scheduler.after(randomTime(.milliseconds(100), .seconds(5))) { [unowned self] in
                process(node)?.diskSlowness = 1
            }
        }
        every(plan.slowLink) { [unowned self] in
            let (a, b) = anyPair
            let factor: UInt64 = 1 << (1 + random.next(below: 8))
            network.setSlowness(factor, a, b)
            if random.oneIn(2) { network.setSlowness(factor, b, a) }
            scheduler.after(randomTime(.milliseconds(100), .seconds(5))) { [unowned self] in
                network.setSlowness(1, a, b)
                network.setSlowness(1, b, a)
            }
        }
        every(plan.load.limits.memoryPressure) { [unowned self] in
            process(anyNode)?.broker.resources.pressureUntil = now + randomTime(.milliseconds(200), .seconds(4))
        }
        cluster.releases.beginUpgrade()
        simulation.applications?.beginFaults()
        StorageFaults(simulation: simulation).begin()
        directories.begin()
        OperatorActions(simulation).begin()
        membership.begin()
        ZoneFaults(simulation: simulation).begin()
        every(plan.disks.majority) { [unowned self] in MajorityLoss(simulation: simulation).begin() }
        every(plan.rounds) { [unowned self] in simulation.rounds.nextStep() }
        every(plan.freshQueues) { [unowned self] in freshQueues.nextStep() }
        every(plan.freshQueues.map { $0 * 40 }) { [replaced = ReplacedQueues(simulation)] in replaced.nextStep() }
        every(plan.freshQueues.map { $0 * 2 }) { [bindings = BindingRounds(simulation)] in
            bindings.nextStep()
        }
        every(plan.leasedQueues) { [leased = LeasedQueues(simulation)] in leased.nextStep() }
        every(plan.policies) { [policies = PolicyRounds(simulation)] in
            policies.nextStep()
        }
        every(simulation.retryCycle) { [unowned self] in RetryCycle.nextStep(simulation) }
        every(simulation.retryCycle) { [unowned self] in FailingServices.nextStep(simulation) }
        every(plan.stop) { [unowned self] in
            if let process = process(anyNode) { stop(process) }
        }
        every(plan.transfer) { [unowned self] in
            guard let process = process(anyNode) else { return }
            let target = anyNode
            process.loop(after: .zero) { [unowned self] in transfer(from: process, to: target) }
        }
        every(plan.clocks.jump) { [unowned self] in
            simulation.coverage.add(.clockJump)
            let skewMilliseconds = random.next(below: plan.clocks.largestSkew)
            let isBehind = plan.clocks.mayBeSlow && random.oneIn(4)
            simulation.clocks.skew(
                anyNode, to: isBehind ? skewMilliseconds % WallClocks.slowness : WallClocks.slowness + skewMilliseconds)
        }
        restartDownNodes()
    }

    /// Transfers one of the process's leaderships, and cancels the transfer after 300 ms.
    private func transfer(from process: SimulatedProcess, to target: NodeID) {
        let ledGroups = process.replicaGroups.filter { process.state(of: $0)?.role == .leader }
        guard let group = pick(ledGroups) else { return }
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
            let balancer = process.shard.balancer
            guard balancer.ledGroups > 0 || !balancer.isDraining, attempts > 0 else { return exit(process) }
            process.shard.at(now).balancer.handOver()
            process.setNeedsFlush()
            stop(process, attempts: attempts - 1)
        }
    }

    /// Ends a process after its leadership transfers. Must be called on the process's event loop.
    func exit(_ process: SimulatedProcess) {
        simulation.coverage.add(.orderlyStop)
        if plant != .leaseKeptAtStop { process.broker.wiring.stop() }
        process.driver.stop()
        // Its last messages arrive before its connections are closed, and it waits for files unless the disk stalls.
        let filesWritten = min(max(process.lastFileJobEnd, now) - now, .milliseconds(100))
        scheduler.after(filesWritten + .milliseconds(2)) { [unowned self] in
            guard process.isAlive else { return }
            simulation.crash(process.node, isPowerLoss: false)
            if !hasFaults { simulation.start(process.node) }
        }
    }

    func injectAnyFault(_ node: NodeID) {
        switch random.next(below: 6) {
        case 0: process(node)?.pause(for: randomTime(.milliseconds(20), .seconds(2)))
        case 1: isolate(node, isOneWay: false)
        case 2: isolate(node, isOneWay: true)
        case 3:
            simulation.crash(node, isPowerLoss: random.oneIn(2))
            simulation.crash(anyNode, isPowerLoss: random.oneIn(2))
        default: simulation.crash(node, isPowerLoss: random.oneIn(2))
        }
    }

    /// Drops all outgoing traffic of a node, and crashes it soon after.
    private func muteThenCrash(_ node: NodeID) {
        let others = nodes.filter { $0 != node }
        for other in others { network.cut(node, other) }
        scheduler.after(Interval(nanoseconds: random.next(below: 1 << (18 + random.next(below: 8))))) {
            [unowned self] in
            guard hasFaults else { return }
            simulation.crash(node, isPowerLoss: random.oneIn(2))
            for other in others { network.heal(node, other) }
        }
    }

    private var anyPair: (NodeID, NodeID) {
        let a = anyNode
        var b = anyNode
        while b == a { b = anyNode }
        return (a, b)
    }

    /// Repeats an action at random intervals with this mean, until the faults end.
    func every(_ mean: Interval?, _ action: @escaping () -> Void) {
        guard let mean else { return }
        scheduler.after(Interval(nanoseconds: random.next(below: 2 * mean.nanoseconds))) { [unowned self] in
            guard hasFaults else { return }
            if now >= pausedUntil { action() }
            every(mean, action)
        }
    }

    private func restartDownNodes() {
        scheduler.after(.milliseconds(20)) { [unowned self] in
            guard hasFaults else { return }
            for node in nodes where process(node) == nil && random.oneIn(30) { simulation.start(node) }
            restartDownNodes()
        }
    }

    /// Cuts a link for about a second, during the handshake of a heartbeat connection. The dialling node abandons that
    /// connection and opens another one, before the rest of the first handshake arrives.
    private func interruptHandshake() {
        let (a, b) = anyPair
        process(a)?.dialHeartbeats(to: b)
        cut([(a, b), (b, a)], for: randomTime(.seconds(1), .milliseconds(1_500)))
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
        case 3 where simulation.size > 3:
            // The cluster splits into two sides, of which one is a majority.
            cutOff(nodes.filter { _ in random.oneIn(2) })
        default: isolate(anyNode, isOneWay: false)
        }
    }

    func isolate(_ node: NodeID, isOneWay: Bool) {
        let others = nodes.filter { $0 != node }
        let cutsInbound = random.oneIn(2)
        var directions: [(NodeID, NodeID)] = []
        for other in others {
            if !isOneWay || cutsInbound { directions.append((other, node)) }
            if !isOneWay || !cutsInbound { directions.append((node, other)) }
        }
        cut(directions)
    }

    func cutOff(_ side: [NodeID], for duration: Interval? = nil) {
        cut(side.flatMap { a in nodes.filter { !side.contains($0) }.flatMap { b in [(a, b), (b, a)] } }, for: duration)
    }

    func cut(_ directions: [(NodeID, NodeID)], for duration: Interval? = nil) {
        for (from, to) in directions {
            simulation.trace.note(from, "cut", UInt64(to.rawValue), 0)
            network.cut(from, to)
        }
        scheduler.after(duration ?? randomTime(.milliseconds(50), .seconds(6))) { [unowned self] in
            guard hasFaults else { return }
            for (from, to) in directions {
                simulation.trace.note(from, "healed", UInt64(to.rawValue), 0)
                network.heal(from, to)
            }
        }
    }

    /// May inject a fault at a leader's election or first commit, when mistakes about terms are most likely to show.
    func leaderAdvanced(_ process: SimulatedProcess, isFirstCommit: Bool) {
        if plant == .changeBeforeBarrier && !isFirstCommit { membership.removeAnyMember(at: process) }
        guard isActive, plan.newLeaderFaultOdds > 0 else { return }
        if leaderFaultsLeft == 0 {
            guard now >= nextSeriesAt, random.oneIn(plan.newLeaderFaultOdds) else { return }
            // Several leaders in a row get a fault, and then the cluster has time to recover.
            leaderFaultsLeft = 1 + random.next(below: plan.divergesLogs ? 12 : 6)
        }
        // Muting new leaders makes logs diverge. Killing one at its first commit tests that the commit survives.
        guard random.oneIn(2) || (plan.divergesLogs && isFirstCommit) else { return }
        leaderFaultsLeft -= 1
        if leaderFaultsLeft == 0 { nextSeriesAt = now + Interval(nanoseconds: random.next(below: 6_000_000_000)) }
        if !isFirstCommit && (plan.divergesLogs || random.oneIn(2)) { return muteThenCrash(process.node) }
        let exponentRange: UInt64 = plan.divergesLogs ? 8 : isFirstCommit ? 12 : 18
        let wait = Interval(nanoseconds: random.next(below: 1 << (8 + random.next(below: exponentRange))))
        scheduler.after(wait) { [unowned self] in
            guard hasFaults, process.isAlive else { return }
            if isFirstCommit {
                simulation.crash(process.node, isPowerLoss: random.oneIn(2))
            } else {
                injectAnyFault(process.node)
            }
        }
    }
}
