import LogStore
import Primitives
import Replication
import Topology

/// One run of a virtual cluster of 3 to 31 nodes. It runs the production code under load and faults, on a virtual
/// clock, network and disks, and checks the invariants after every step.
///
/// Everything happens on the calling thread, in an order that the seed decides.
package final class Simulation {
    let options: SimulationOptions
    var plan: FaultPlan
    let scheduler: Scheduler
    private(set) var clocks: WallClocks!
    private(set) var network: VirtualNetwork!
    private(set) var cluster: VirtualCluster!
    private(set) lazy var raftChecker = RaftChecker(self)
    private(set) lazy var queueChecker = QueueChecker(self)
    private(set) lazy var metadataChecker = MetadataChecker(self)
    private(set) lazy var faults = FaultInjector(self)
    private(set) lazy var directories = DirectoryFaults(self)
    private(set) lazy var incarnations = Incarnations(self)
    var trace: Trace
    var random: SeededRandom
    private var volumes: [Volume] = []
    /// What each machine keeps on tmpfs until it loses power.
    var memories: [NodeID: RememberedLog] = [:]
    private var processByNode: [SimulatedProcess?] = []
    private(set) var failure: SimulationFailure?
    var totals = EventTotals()
    var coverage = Coverage()
    private var disturbedUntil: [NodeID: Instant] = [:]
    private(set) var rounds: MetadataRounds!
    var nodesKeptDown: Set<NodeID> = []
    private(set) var reconnectingClients: [ReconnectingClient] = []
    /// The optional workloads, each nil unless the run's options ask for it.
    private(set) var streams: StreamWorkload?
    private(set) var shovels: LinkWorkload?
    private(set) var mqtt: MQTTWorkload?
    private(set) var transactions: TransactionWorkload?
    private(set) var applications: Applications?
    private(set) lazy var refusals = RefusalCheck(self)
    var hasFaults = true  // False in the final phase, when no more faults are injected.
    /// Whether clients have stopped publishing, and only consume.
    var isDraining = false

    var size: Int { nodes.count }
    package var restoresOlderCopies: Bool { plan.disks.copies != nil }
    private static let start = Instant(nanoseconds: 1_000_000_000)

    package init(_ options: SimulationOptions) {
        self.options = options
        // An assertion would trap before the checker that has to catch the bug. Unit tests run many simulations at once
        // in one process, so the assertions are never turned on again.
        if options.plant != nil && checksInvariants { checksInvariants = false }
        var random = SeededRandom(seed: options.seed &* 0x9E37_79B9 &+ 0x5EED)
        let plan = FaultPlan(options, &random)
        self.plan = plan
        let scheduler = Scheduler(start: Simulation.start)
        self.scheduler = scheduler
        trace = Trace(listener: options.traceLine, clock: { scheduler.now })
        self.random = random
        cluster = VirtualCluster(self)
        network = VirtualNetwork(self, size: plan.nodes, random: SeededRandom(seed: self.random.next()))
        rounds = MetadataRounds(self)
        if options.hasStreams { streams = StreamWorkload(self) }
        if options.hasShovels { shovels = LinkWorkload(self) }
        if options.hasMQTT { mqtt = MQTTWorkload(self) }
        // A commit that was answered may be lost with most of the disks.
        if options.hasTransactions && !plan.disks.losesEntries { transactions = TransactionWorkload(self) }
        applications = Applications(self)
        reconnectingClients = ReconnectingClient.clients(of: self)
        volumes = (0..<plan.nodes).map { _ in Volume() }
        processByNode = volumes.map { _ in nil }
        clocks = WallClocks(scheduler, nodes: plan.nodes, random: &self.random)
        faults.damagedNode = anyNode
        if plan.clocks.mayBeSlow { for node in nodes where self.random.oneIn(2) { directories.slowClock(of: node) } }
    }

    var now: Instant { scheduler.now }
    var plant: PlantedBug? { options.plant }
    var topology: Topology { metadataChecker.topology }
    var health: ClusterHealth { ClusterHealth(simulation: self) }
    var processes: [SimulatedProcess] { processByNode.compactMap { $0 } }
    var nodes: [NodeID] { cluster.nodes }
    var isHalfway: Bool { now - Simulation.start >= options.duration / 2 }
    var end: Instant { Simulation.start + options.duration }

    func process(_ node: NodeID) -> SimulatedProcess? { processByNode[Int(node.rawValue) - 1] }
    func disk(of node: NodeID) -> VirtualDisk { volumes[Int(node.rawValue) - 1].disk }
    func volume(of node: NodeID) -> Volume { volumes[Int(node.rawValue) - 1] }
    func setVolume(of node: NodeID, _ change: (inout Volume) -> Void) { change(&volumes[Int(node.rawValue) - 1]) }
    var lostNode: NodeID? { nodes.first { volume(of: $0).hasLostRecords } }
    func wasDamaged(_ node: NodeID) -> Bool { volumes[Int(node.rawValue) - 1].wasDamaged }

    func atlas(of node: NodeID) -> FaultAtlas { volumes[Int(node.rawValue) - 1].atlas }
    func setAtlas(of node: NodeID, _ change: (inout FaultAtlas) -> Void) {
        change(&volumes[Int(node.rawValue) - 1].atlas)
    }

    func countOperation() { totals.operations += 1 }

    func disturbed(_ node: NodeID, until time: Instant) {
        disturbedUntil[node] = max(disturbedUntil[node] ?? .zero, time)
    }

    func isStable(_ process: SimulatedProcess, since start: Instant) -> Bool {
        process.isAlive && process.startedAt <= start && disturbedUntil[process.node] ?? .zero <= start
    }

    /// Whether no node has had a fault for three seconds, and all are connected.
    var isUndisturbed: Bool {
        let since = ago(.seconds(3))
        return processes.count == size
            && processes.allSatisfy { process in
                isStable(process, since: since)
                    && process.peers.allSatisfy { process.shard.isUp($0) && process.peerLinks[$0] != nil }
            }
    }

    /// Whether the nodes that are up have had no fault since `start`, and neither have the links between them.
    func areLiveNodesStable(since start: Instant) -> Bool {
        let live = processes
        return live.allSatisfy { a in
            isStable(a, since: start)
                && live.allSatisfy { a.node >= $0.node || network.isStable(a.node, $0.node, since: start) }
        }
    }

    func fail(_ invariant: String, _ detail: String) {
        guard failure == nil else { return }
        failure = SimulationFailure(invariant: invariant, detail: detail, time: now)
        trace.log("FAILED \(invariant): \(detail)")
    }

    // MARK: Processes

    func start(_ node: NodeID) {
        guard process(node) == nil, !nodesKeptDown.contains(node) else { return }
        guard !incarnations.isTooSoonAfterSwap(node) else {
            return scheduler.after(.milliseconds(20)) { [unowned self] in start(node) }
        }
        guard let (log, recoveredDirectory, entropy) = openLog(node) else { return }
        raftChecker.recovered(node, recoveredDirectory)
        guard failure == nil else { return log.close() }
        var recovered = recoveredDirectory
        if plant == .lostRecordsVote { recovered.forgetLoss() }
        if plant == .transferTakenForLoss { recovered.treatTransfersAsLosses() }
        let process = SimulatedProcess(
            self, node: node, peers: nodes.filter { $0 != node }, disk: disk(of: node), log: log, recovered: recovered,
            random: entropy)
        processByNode[Int(node.rawValue) - 1] = process
        trace.note(node, "start", UInt64(recovered.incarnation.rawValue), UInt64(recovered.report.records))
        raftChecker.recovery.restored(process)
        if let owner = process.shard.directories.localDirectoryOwner, owner != node {
            fail("store owner", "\(node) is refused its own disk, which is recorded as belonging to \(owner)")
        }
        process.start()
    }

    func openLog(_ node: NodeID) -> (log: NodeLog<VirtualDisk>, store: RecoveredDirectory, entropy: SeededRandom)? {
        let disk = disk(of: node)
        var entropy = SeededRandom(seed: random.next())
        let readErrors = disk.readErrors
        let failedSyncs = disk.failedSyncs
        do throws(LogStoreFailure) {
            var configuration = LogConfiguration(segmentSize: 256 << 10, firstSegmentSize: 64 << 10, readySegments: 1)
            configuration.frameLimit = 128 << 10
            DiskDamage(self, on: node).plantBeforeStart()
            defer { disk.skipsEqualWrites = false }
            let (log, recovered) = try NodeLog.open(
                disk: disk, configuration: configuration, firstIncarnation: incarnations.firstIncarnation(of: node),
                randomness: &entropy)
            count(recovered)
            incarnations.opened(node, recovered)
            return (log, recovered, entropy)
        } catch {
            // After an I/O error or on a full disk, the start may fail. Any other error is a bug of recovery.
            guard disk.isOff || disk.readErrors > readErrors || disk.failedSyncs > failedSyncs || error.isOutOfSpace
            else {
                fail("recovery", "\(node): \(error)")
                return nil
            }
            coverage.add(.failedStart)
            trace.note(node, "failed start", 0, 0)
            return nil
        }
    }

    private func count(_ recovered: RecoveredDirectory) {
        let report = recovered.report
        if report.tornBytes > 0 { coverage.add(.tornTail) }
        if report.damagedRecords > 0 { coverage.add(.damagedRecords) }
        if report.readErrors > 0 { coverage.add(.readErrorAtStart) }
        coverage.add(.repeatedDirectory, UInt64(report.restoredDirectories))
        coverage.add(.damagedFooter, UInt64(report.damagedFooters))
        coverage.add(.interruptedTransfer, UInt64(recovered.groups.count(where: \.hasPartOfTransfer)))
        if !recovered.mayVote {
            coverage.add(.lostRecords)
        } else {
            coverage.add(.groupWithoutVote, UInt64(recovered.groups.count { !$0.mayVote }))
        }
    }

    /// Kills a node's process. The page cache survives, unless a power loss discards the unsynced data.
    func crash(_ node: NodeID, isPowerLoss: Bool) {
        guard let process = process(node) else {
            // Power may fail during a start.
            if isPowerLoss { losePowerOfDisk(node) }
            return
        }
        totals.crashes += 1
        trace.note(node, isPowerLoss ? "power loss" : "crash", 0, 0)
        processByNode[Int(node.rawValue) - 1] = nil
        network.lost(process, isPowerLoss: isPowerLoss)
        process.crash()
        if isPowerLoss { losePowerOfDisk(node) }
        DiskDamage(self, on: node).loseRecords()
        if plan.disks.copies != nil && random.oneIn(2) { directories.copyDisk(of: process) }
    }

    func swapDisk(_ next: Volume, on node: NodeID) -> Volume {
        let old = volume(of: node)
        volumes[Int(node.rawValue) - 1] = next
        directories.undetectedRollbacks.remove(node)
        if let directoryID = old.directoryID { metadataChecker.unmounted(directoryID) }
        if !hasFaults { next.disk.recover() }
        return old
    }

    func discardDisk(of node: NodeID, for next: Volume) { countErrors(swapDisk(next, on: node).disk) }

    private func countErrors(_ disk: VirtualDisk) {
        coverage.add(.readError, disk.readErrors)
        coverage.add(.failedSync, disk.failedSyncs)
    }

    private func losePowerOfDisk(_ node: NodeID) {
        memories[node] = nil
        let loss = disk(of: node).crash(&random)
        if loss.sectors > 0 { coverage.add(.unsyncedSectors) }
        if loss.directoryChanges > 0 { coverage.add(.directoryChanges) }
    }

    // MARK: The run

    package func run() -> SimulationResult {
        for node in nodes {
            scheduler.after(Interval(nanoseconds: random.next(below: 300_000_000))) { [unowned self] in start(node) }
        }
        trace.log("\(plan)")
        dial()
        for client in reconnectingClients { client.start() }
        streams?.start()
        shovels?.start()
        transactions?.start()
        mqtt?.start()
        applications?.start()
        if options.hasWorkQueues { WorkQueueOperator(simulation: self).start() }
        if options.hasSingleMessages { MessageOperator(simulation: self).start() }
        scheduler.after(.milliseconds(250)) { [unowned self] in compareStatesPeriodically() }
        IdleQueues(simulation: self).declare()
        if let scenario = options.scenario {
            Script(simulation: self).run(scenario)
        } else if options.leaderKills > 0 {
            LeaderKills(simulation: self).run()
        } else {
            scheduler.after(.milliseconds(1_500)) { [unowned self] in faults.begin() }
        }
        if let role = options.operatorRole { RunbookOperator(self, role).run() }
        advance(to: max(end, now))
        if failure == nil { FinalPhase(simulation: self).run() }
        let simulated = now - Simulation.start
        for volume in volumes + directories.volumes { countErrors(volume.disk) }
        let result = SimulationResult(
            seed: options.seed, nodes: size, queues: plan.queues, hash: trace.hash, operations: totals.operations,
            elections: totals.elections, crashes: totals.crashes, snapshotsTaken: totals.snapshotsTaken,
            snapshotsInstalled: totals.snapshotsInstalled, segmentsRetired: totals.segmentsRetired,
            repairs: totals.repairs, confirmed: queueChecker.confirmedCount, events: scheduler.count,
            simulated: simulated, coverage: coverage, failure: failure)
        for process in processes { process.crash() }
        scheduler.clear()
        return result
    }

    func advance(to limit: Instant) { while failure == nil, scheduler.step(until: limit) {} }

    private func dial() {
        network.dial()
        let pause = Interval(nanoseconds: 4_000_000 + random.next(below: 12_000_000))
        scheduler.after(pause * plan.layout.pollingFactor) { [unowned self] in dial() }
    }

    private func compareStatesPeriodically() {
        StateComparison(simulation: self).run()
        cluster.status.check(self)
        // A comparison visits every replica.
        scheduler.after(.milliseconds(500 + 5 * UInt64(plan.load.idleQueues))) { [unowned self] in
            compareStatesPeriodically()
        }
    }

    // MARK: Waiting and random choices

    func ago(_ interval: Interval) -> Instant {
        Instant(nanoseconds: now.nanoseconds - min(now.nanoseconds, interval.nanoseconds))
    }

    /// Advances time until `problem` returns nil, and fails the run if that takes longer than `limit`.
    func eventually(_ goal: String, invariant: String = "liveness", within limit: Interval, _ problem: () -> String?) {
        let deadline = now + limit
        while failure == nil {
            guard let currentProblem = problem() else { return }
            if now >= deadline { return fail(invariant, "\(goal): \(currentProblem)") }
            let step = Interval.milliseconds(20 * plan.layout.pollingFactor + UInt64(plan.load.idleQueues / 10))
            advance(to: min(deadline, now + step))
        }
    }

    /// Calls `action` when the condition holds or `limit` has passed, and passes whether it holds.
    func wait(
        for limit: Interval, step: Interval = .milliseconds(1), until isMet: @escaping () -> Bool,
        then action: @escaping (_ isMet: Bool) -> Void
    ) {
        let holds = isMet()
        guard !holds && limit > .zero else { return action(holds) }
        let remainingTime = Interval(nanoseconds: limit.nanoseconds - min(limit, step).nanoseconds)
        scheduler.after(step) { [unowned self] in wait(for: remainingTime, step: step, until: isMet, then: action) }
    }

    /// A random node. In a large cluster, the members of busy groups are chosen more often than the idle nodes.
    var anyNode: NodeID {
        if plan.layout.isLarge, random.oneIn(2), let node = pick(cluster.busyNodes) { return node }
        return NodeID(UInt16(1 + random.next(below: UInt64(size))))
    }

    /// Returns a random duration between `low` and `high`, biased towards short ones.
    func randomTime(_ low: Interval, _ high: Interval) -> Interval {
        let span = high.nanoseconds - low.nanoseconds
        return low + Interval(nanoseconds: min(random.next(below: span), random.next(below: span)))
    }

    func pick<T>(_ choice: [T]) -> T? { random.element(of: choice) }
}
