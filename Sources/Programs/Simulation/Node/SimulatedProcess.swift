import Gateway
import GatewayHost
import LogStore
import MQTTHost
import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

/// One process of a node: the production `NodeDriver` and failure detector with simulated I/O. A process lives from a
/// start to a crash, and its disk survives it.
final class SimulatedProcess {
    unowned let simulation: Simulation
    let node: NodeID
    /// The highest feature level of the process's release.
    let level: FeatureLevel
    var peers: [NodeID]
    let shard: Shard
    private(set) var driver: NodeDriver!
    private(set) var workers: [SimulatedWorker] = []
    let disk: VirtualDisk
    private(set) var isAlive = true
    /// The actions that became due while each `ThreadKind` was paused, in order.
    private var backlogs: [Ring<() -> Void>] = [Ring(), Ring()]
    /// No thread of the process runs before this moment.
    var pausedUntil = Instant.zero
    /// How much later than the event loop the other threads resume after a pause.
    var threadLag = Interval.zero
    var loopTime = LoopTime()
    var activeGroups: [Int: ActiveGroups] = [:]
    let startedAt: Instant

    var random: SeededRandom
    private(set) var broker: SimulatedBroker!
    private(set) var clients: ClientPool!
    private(set) var writer: SimulatedLogWriter!
    var reader: EntryReader<VirtualDisk>
    var liveness: NodeLiveness
    /// The encoded `DirectoryReport` that the handshake of a peer link sends.
    var bootstrap: Bytes
    var peerLinks: [NodeID: VirtualPeerLink] = [:]
    var lastLinkedProcess: [NodeID: PeerIdentity] = [:]
    var refused: [DirectoryID: Incarnation] = [:]
    /// Whether the process is about to be replaced, and opens no more peer links.
    var isEnding = false
    var heartbeats = SimulatedHeartbeats()
    var publishedDigests: [NodeID: UInt64] = [:]

    private var timerGeneration: UInt64 = 0
    private(set) var lastFileJobEnd = Instant.zero

    var failsToSaveCounts = false
    var diskSlowness: UInt64 = 1 { didSet { simulation.disturbed(node, until: now + .seconds(4)) } }
    var diskStalledUntil = Instant.zero {
        didSet { simulation.disturbed(node, until: diskStalledUntil + .seconds(1)) }
    }
    /// When the disk operations that began during the fault phase are complete.
    var diskBusyUntil = Instant.zero
    /// The sizes of the snapshots that a planted bug has changed, until their marks are written.
    var plantedSnapshotSizes: [GroupID: Int] = [:]

    var log: NodeLog<VirtualDisk> { writer.log }
    var isReady: Bool { isAnnounced && shard.readiness.serviceBlockingReason == nil }
    /// Differs for each process, so that a direct reply to an earlier process cannot reach a channel of this one.
    var secret: String { "secret\(startedAt.nanoseconds)" }
    var isAnnounced: Bool { broker.wiring.announcer.isAnnounced }  // Whether the metadata records this process.

    init(
        _ simulation: Simulation, node: NodeID, peers: [NodeID], disk: VirtualDisk, log: NodeLog<VirtualDisk>,
        recovered: RecoveredDirectory, random: SeededRandom
    ) {
        self.simulation = simulation
        self.node = node
        self.peers = peers
        self.disk = disk
        level = simulation.cluster.releases.installed(on: node)
        self.random = random
        reader = EntryReader(disk: disk)
        let now = simulation.now
        startedAt = now
        var configuration = simulation.plan.shard
        configuration.zone = simulation.plan.layout.zone(of: node)
        configuration.featureLevel = level
        // The workload's MQTT sessions must survive clock jumps of a year, also during a disk alarm.
        if simulation.options.scenario != .mqttAbandoned { configuration.mqttExpiryLimit = .max }
        // Now and then a node starts with fewer shards, so that its peers relay to it.
        if case let maxShards = UInt64(simulation.options.shards), maxShards > 1 {
            configuration.shards = Int(self.random.oneIn(4) ? 1 + self.random.next(below: maxShards) : maxShards)
        }
        shard = Shard(
            node: node, peers: peers, recovered: recovered, configuration: configuration,
            services: [QueueService.self, MQTTStoreService.self],
            seed: self.random.next(), now: now)
        liveness = NodeLiveness(configuration: simulation.options.liveness, nodes: peers, now: now)
        bootstrap = DirectoryReport(members: shard.initialMembers).encoded()
        writer = SimulatedLogWriter(log, of: self)
        shard.workers.start(recovered) {
            let worker = WorkerShard($0)
            workers.append(SimulatedWorker(worker, of: self, seed: self.random.next()))
            return workers[workers.count - 1]
        }
        let volume = simulation.volume(of: node)
        let memory = RememberedLog(recovered, after: simulation.memories[node], isRecovered: volume.isTrusted)
        simulation.memories[node] = memory
        let origin = recovered.isFresh ? .original : volume.origin
        let directory = DirectoryInfo(on: disk, origin: origin, memory: memory, isTrusted: volume.isTrusted)
        if let bug = simulation.plant { shard.plant(bug) }
        driver = NodeDriver(shard, directory: directory, shell: self)
        driver.peerLogPositionsInterval = simulation.plan.load.peerLogPositionsInterval
        broker = SimulatedBroker(self, seed: self.random.next())
        driver.delegate = broker
        clients = ClientPool(self, random: SeededRandom(seed: self.random.next()))
    }

    func start() {
        simulation.setVolume(of: node) { $0.isTrusted = false }
        simulation.queueChecker.takeovers.watchAllPeers(of: node)
        loop(after: NodeDriver.tickInterval) { [unowned self] in handleTick() }
        thread(after: .milliseconds(random.next(below: 25))) { [unowned self] in sendHeartbeats() }
        clients.start()
        writer.start()
        driver.start(links: self)
    }

    private func handleTick() {
        driver.ticked()
        clients.tick()
        loop(after: NodeDriver.tickInterval) { [unowned self] in handleTick() }
    }

    // MARK: Threads

    var now: Instant { simulation.now }
    var wall: WallTime { simulation.clocks.wall(of: node) }
    var isPaused: Bool { now < pausedUntil }

    func loop(after delay: Interval, _ action: @escaping () -> Void) { loop(at: now + delay, action) }

    func loop(at time: Instant, _ action: @escaping () -> Void) {
        simulation.scheduler.at(time, .loop, of: self, action)
    }

    func thread(after delay: Interval, _ action: @escaping () -> Void) {
        simulation.scheduler.at(now + delay, .threads, of: self, action)
    }

    /// The parts of a process that can be stalled separately: the event loop, and all other threads.
    enum ThreadKind: Int {
        case loop
        case threads
    }

    private func resumeTime(_ threadKind: ThreadKind) -> Instant {
        threadKind == .loop ? busyUntil : pausedUntil + threadLag
    }

    /// Runs an action now, or queues it while its thread is paused.
    func enter(_ threadKind: ThreadKind, _ action: @escaping () -> Void) {
        guard isAlive else { return }
        let resumeAt = resumeTime(threadKind)
        guard now < resumeAt || !backlogs[threadKind.rawValue].isEmpty else { return action() }
        backlogs[threadKind.rawValue].append(action)
        if backlogs[threadKind.rawValue].count == 1 { wake(threadKind, at: resumeAt) }
    }

    private func wake(_ threadKind: ThreadKind, at time: Instant) {
        simulation.scheduler.at(time) { [self] in
            while isAlive, now >= resumeTime(threadKind), let action = backlogs[threadKind.rawValue].popFirst() {
                action()
            }
            if isAlive && !backlogs[threadKind.rawValue].isEmpty { wake(threadKind, at: resumeTime(threadKind)) }
        }
    }

    func pause(for time: Interval) {
        pausedUntil = max(pausedUntil, now + time)
        simulation.disturbed(node, until: pausedUntil)
    }

    func stall(for time: Interval) {
        loopTime.stall(until: now + time)
        simulation.disturbed(node, until: now + time)
    }

    func stallAlone(_ loop: SimulatedLoop, for time: Interval) {
        simulation.coverage.add(.loopStalledAlone)
        loop.stall(until: now + time)
        simulation.disturbed(node, until: now + time)
    }

    /// The end of the process's pause and of its main loop's current work.
    var busyUntil: Instant { max(pausedUntil, loopTime.freeAt) }

    /// Ends the draining of the node, as `NodeBroker` does at an operator's request.
    func revive() {
        shard.at(now).balancer.revive()
        shard.at(now).balancer.reclaimLeaderships()
        setNeedsFlush()
    }

    func crash() {
        isAlive = false
        peerLinks = [:]
        clients.crash()
        broker.crash()
        log.close()
    }

    // MARK: Ticks

    func setNeedsFlush() { driver.setNeedsFlush() }

    /// Applies the run's settings and planted bug to a shard. It is called repeatedly, to reach new replicas.
    func prepare(_ shard: Shard) {
        // The workload is too small to reach the default limit, which splits batches.
        if simulation.options.seed.isMultiple(of: 3) { shard.mqttStores?.workLimit = 16 }
        if shard.clock.usesLocalClock { simulation.clocks.trustClock(of: node) }
        guard let plant = simulation.plant else { return }
        var salted = BugSwitch()
        (salted.activeBug, salted.salt) = (plant, UInt8(node.rawValue))
        // This expands dormant queues, which other bugs must not do.
        if plant.isInQueueMachine { shard.queues.plantInMachines(salted) }
        shard.plantInReplicas(plant)
        shard.plant(plant)
        shard.queues.plant(plant)
        shard.queues.streams.planted.activeBug = plant
        shard.mqttStores?.planted.activeBug = plant
        broker.plant(plant)
    }

    func inspect(_ output: ShardOutput, of shard: Shard) {
        simulation.raftChecker.observe(self, shard, output)
        simulation.cluster.releases.check(output, of: self, shard)
        charge(for: output)
    }

    /// Proposes a change of the metadata without waiting for it, and returns the request's counter.
    func propose(_ command: TopologyCommand) -> UInt64 {
        defer { setNeedsFlush() }
        let request = shard.propose(command, now: now)
        if case .setQueueMembers = command { simulation.cluster.healing.recordOperatorRequest(request) }
        return request.counter
    }

    /// What `warren vouch` does.
    @discardableResult func vouch() -> VouchRequest.Answer {
        defer { setNeedsFlush() }
        return shard.at(now).verifier.vouch()
    }
}

extension SimulatedProcess: NodeShell {
    /// A pass of the loop takes time, so the inputs that arrive meanwhile share one flush.
    func execute(_ task: @escaping () -> Void) { loop(after: .microseconds(5 + random.next(below: 60)), task) }

    func setTimer(_ time: Instant) {
        timerGeneration += 1
        loop(at: time) { [unowned self, generation = timerGeneration] in
            guard generation == timerGeneration else { return }
            prepare(shard)
            driver.timerFired()
        }
    }

    func perform(_ output: ShardOutput) {
        if shard.trust.awaitsVerification || shard.trust.state == .listening {
            simulation.cluster.operatorChecks.verifiedAt[node] = now
        }
        inspect(output, of: shard)
        perform(output, of: shard)
    }

    var lastFrame: UInt64 { writer.lastFrame }
    func setDiskAlarm(_ isRaised: Bool) { writer.post { $0.hasDiskAlarm = isRaised } }
    func lendSegment() { writer.post { $0.shouldLendSegment = true } }

    /// A virtual file has no inode, so `Volume.origin` replaces the `CopyDetectionStamp`. The directory sync is real.
    func renewStamp() {
        runFileJob { [unowned self] in
            guard !disk.isFull, (try? disk.syncDirectory()) != nil else { return }
            simulation.setVolume(of: node) { $0.origin = .original }
        }
    }

    func markRolledBack() {
        guard simulation.plant != .rollbackForgotten else { return }
        runFileJob { [unowned self] in simulation.setVolume(of: node) { $0.origin = .rolledBack } }
    }

    func remember(_ standing: RememberedLog.Standing) { simulation.memories[node]?.standing = standing }

    func save(_ counts: StoredCounts, completion: @escaping (_ isDurable: Bool) -> Void) {
        runFileJob { [unowned self] in
            let isDurable = !failsToSaveCounts && (try? counts.write(to: disk)) != nil
            simulation.trace.log("\(node) saves the counts \(counts.recent)")
            loop(after: .microseconds(5)) { completion(isDurable) }
        }
    }

    func save(_ peerLogPositions: [DirectoryID: ProcessLogPosition]) {
        runFileJob { [unowned self] in
            if (try? PeerLogPositions.write(peerLogPositions, to: disk)) == nil {
                simulation.coverage.add(.unsavedStores)
            }
        }
    }

    private func runFileJob(_ job: @escaping () -> Void) {
        lastFileJobEnd = max(lastFileJobEnd, now, diskStalledUntil) + simulation.plan.sync
        thread(after: lastFileJobEnd - now, job)
    }

    func announce(_ report: DirectoryReport, cluster: ClusterID?) { bootstrap = report.encoded() }
    func publish(digests: [NodeID: UInt64]) { publishedDigests = digests }

    /// Replaces this process after the current pass of the loop.
    func end(_ ending: NodeEnding) {
        guard !isEnding else { return }
        isEnding = true
        loop(after: .microseconds(100)) { [unowned self] in
            switch ending {
            case .setAside: simulation.directories.setAside(self)
            case .staleIncarnation(let known): simulation.directories.startAgain(self, after: known)
            case .refused: simulation.directories.replaceRefused(self)
            case .newerMetadata: simulation.fail(Releases.invariant, "\(node) has metadata of a newer release")
            }
        }
    }

    func note(_ notice: NodeNotice) {
        switch notice {
        case .error(let text): simulation.trace.log("\(node): \(text)")
        case .unreadableReport(let peer, _):
            simulation.fail("formation", "\(node) cannot read the store report of \(peer)")
        case .event, .founding, .joining, .joinRequest, .failureTimeout: break
        }
    }
}
