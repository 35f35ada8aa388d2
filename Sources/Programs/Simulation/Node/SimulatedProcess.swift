import Gateway
import GatewayHost
import LogStore
import MQTTHost
import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

/// One process of a node: production's shard, node log, detector and queue clients, with a virtual shell around them.
///
/// The shell works like `ReplicationNode` and `NodeBroker`: simultaneous inputs share a tick, whose work is done at its
/// end. A process lives from a start to a crash, and its disk survives it.
final class SimulatedProcess {
    unowned let simulation: Simulation
    let node: NodeID
    private(set) var peers: [NodeID]
    let shard: Shard
    private(set) var workers: [SimulatedWorker] = []
    let disk: VirtualDisk
    private(set) var isAlive = true
    /// The actions that became due while each `Strand` was paused, in order.
    private var backlogs: [Ring<() -> Void>] = [Ring(), Ring()]
    /// Nothing of the process runs before this moment.
    var pausedUntil = Instant.zero
    var loopTime = LoopTime()
    /// The selection of replicas to check, for each shard.
    var activeGroups: [Int: ActiveGroups] = [:]
    let startedAt: Instant

    var random: SeededRandom
    private(set) var broker: SimulatedBroker!
    private(set) var clients: ClientPool!
    var log: NodeLog<VirtualDisk>
    var reader: EntryReader<VirtualDisk>
    private lazy var streamFiles = SimulatedStreamFiles(self)
    var liveness: NodeLiveness
    var formation: Formation?
    let admission: PeerAdmission
    /// The encoded `StoreReport` that the handshake of a peer link sends.
    var bootstrap: Bytes
    var peerLinks: [NodeID: VirtualPeerLink] = [:]
    /// The process of each node with which this one last had a peer link.
    var met: [NodeID: PeerIdentity] = [:]
    /// The refused processes, whose heartbeats are ignored, by data directory.
    var refused: [StoreID: Incarnation] = [:]
    /// Whether the process is about to be replaced, and opens no more peer links.
    var isEnding = false
    var heartbeats = SimulatedHeartbeats()
    var publishedDigests: [NodeID: UInt64] = [:]

    var isFlushScheduled = false
    var isFlushing = false
    var needsFlush = false
    var timerDeadline = Instant.distantFuture
    var timerGeneration: UInt64 = 0

    var isWriting = false
    var isWriterAwake = false
    var writeBegan: Instant?
    var lastWrite = Instant.zero
    var isAttestationDue = false
    /// The last attempt to make a segment ready met a full disk.
    var lacksSegments = false
    /// The earliest time to retry after the preparation of a segment has failed.
    var nextPreparation = Instant.zero
    /// The factor by which the disk is currently slowed.
    var diskSlowness: UInt64 = 1 { didSet { simulation.disturbed(node, until: now + .seconds(4)) } }
    /// The disk answers nothing before this moment.
    var diskStalledUntil = Instant.zero {
        didSet { simulation.disturbed(node, until: diskStalledUntil + .seconds(1)) }
    }
    /// When the disk operations that began during the fault phase are complete.
    var diskBusyUntil = Instant.zero
    /// The previous write, if it is to be misdirected.
    var misdirection: DiskDamage.Misdirection?

    var plantedLog = PlantedLogState()

    var isAnnounced: Bool { broker.wiring.announcer.isAnnounced }

    init(
        _ simulation: Simulation, node: NodeID, peers: [NodeID], disk: VirtualDisk, log: NodeLog<VirtualDisk>,
        recovered: RecoveredStore, random: SeededRandom
    ) {
        self.simulation = simulation
        self.node = node
        self.peers = peers
        self.disk = disk
        self.log = log
        self.random = random
        reader = EntryReader(disk: disk)
        let now = simulation.now
        startedAt = now
        var configuration = simulation.plan.shard
        configuration.zone = simulation.plan.layout.zone(of: node)
        // Now and then a node starts with fewer shards, so that its peers relay to it.
        if case let most = UInt64(simulation.options.shards), most > 1 {
            configuration.shards = Int(self.random.oneIn(4) ? 1 + self.random.next(below: most) : most)
        }
        shard = Shard(
            node: node, peers: peers, recovered: recovered, configuration: configuration,
            services: [QueueService.self, MQTTStoreService.self],
            seed: self.random.next(), now: now)
        admission = PeerAdmission(shard)
        shard.rollbacks.restore(simulation.volume(of: node).knownStores)
        liveness = NodeLiveness(configuration: simulation.options.liveness, nodes: peers, now: now)
        bootstrap = StoreReport(members: shard.founders).encoded()
        if shard.founders.isEmpty {
            formation = Formation(node: node, store: recovered.storeID, configured: peers + [node])
        }
        shard.workers.start(recovered) { worker in
            workers.append(SimulatedWorker(worker, of: self, seed: self.random.next()))
            return workers[workers.count - 1]
        }
        broker = SimulatedBroker(self, seed: self.random.next())
        clients = ClientPool(self, random: SeededRandom(seed: self.random.next()))
    }

    func start() {
        if simulation.options.operatorRole != nil {
            let volume = simulation.volume(of: node)
            shard.copyVerifier.start(isCopy: volume.isCopy, isTrusted: volume.isTrusted)
            simulation.setVolume(of: node) { $0.isTrusted = false }
        }
        simulation.checker.takeovers.watchAllPeers(of: node)
        loop(after: .milliseconds(100)) { [unowned self] in ticked() }
        thread(after: .milliseconds(random.next(below: 25))) { [unowned self] in pulse() }
        clients.start()
        loop(after: .milliseconds(random.next(below: 20))) { [unowned self] in reclaim() }
        loop(after: .milliseconds(100 + random.next(below: 500))) { [unowned self] in scrub() }
        flush()
    }

    /// Learns of a node that is about to join.
    func addPeer(_ peer: NodeID) {
        peers.append(peer)
        liveness.add(peer, now: now)
        shard.addPeer(peer)
        simulation.checker.takeovers.watchAllPeers(of: node)
        setNeedsFlush()
    }

    /// Follows the removal and the admission of nodes.
    private func followPeers() {
        let kept = admission.takeKeptPeers()
        guard peers != kept || peers != shard.peerNodes else { return }
        for peer in peers where !kept.contains(peer) {
            if let link = peerLinks[peer] { simulation.network.close(link, by: link.end(of: self)) }
            liveness.remove(peer)
        }
        for peer in shard.peerNodes { liveness.add(peer, now: now) }
        peers = shard.peerNodes
        simulation.checker.takeovers.watchAllPeers(of: node)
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

    /// The parts of a process that can be held up separately: the event loop, and all other threads.
    enum Strand: Int {
        case loop
        case threads
    }

    private func free(_ strand: Strand) -> Instant { strand == .loop ? busyUntil : pausedUntil }

    /// Runs an action now, or queues it while its thread is paused.
    func enter(_ strand: Strand, _ action: @escaping () -> Void) {
        guard isAlive else { return }
        let free = free(strand)
        guard now < free || !backlogs[strand.rawValue].isEmpty else { return action() }
        backlogs[strand.rawValue].append(action)
        if backlogs[strand.rawValue].count == 1 { wake(strand, at: free) }
    }

    private func wake(_ strand: Strand, at time: Instant) {
        simulation.scheduler.at(time) { [self] in
            while isAlive, now >= free(strand), let action = backlogs[strand.rawValue].popFirst() { action() }
            if isAlive && !backlogs[strand.rawValue].isEmpty { wake(strand, at: free(strand)) }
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

    /// When no thread of the process is paused or busy any more.
    var busyUntil: Instant { max(pausedUntil, loopTime.freeAt) }

    /// Ends the draining of the node, as `NodeBroker` does at an operator's request.
    func revive() {
        shard.balancer.revive(now: now)
        shard.balancer.reclaimLeaderships(now: now)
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

    func setNeedsFlush() {
        needsFlush = true
        guard !isFlushScheduled, !isFlushing else { return }
        isFlushScheduled = true
        // A pass of the loop takes time, so the inputs that arrive meanwhile share one flush.
        loop(after: .microseconds(5 + random.next(below: 60))) { [unowned self] in
            isFlushScheduled = false
            flush()
        }
    }

    func flush() {
        guard isAlive else { return }
        isFlushing = true
        for _ in 0..<4 {
            needsFlush = false
            broker.wiring.flush()
            let output = flush(shard)
            let queueOutput = shard.queues.takeOutput()
            start(output, of: shard)
            shard.workers.post(after: output)
            deliver(output, queueOutput)
            if !needsFlush { break }
        }
        followPeers()
        broker.wiring.flushed()
        isFlushing = false
        if shard.leaders.takeDigestChange() {
            for peer in peers { publishedDigests[peer] = shard.leaders.digest(for: peer) }
        }
        if needsFlush || shard.hasPostponedWork { setNeedsFlush() }
        setTimer()
    }

    /// Ends a tick of one shard, and shows its output to the checker.
    func flush(_ shard: Shard) -> ShardOutput {
        // The workload is too small to have its batches cut otherwise.
        if simulation.options.seed.isMultiple(of: 3) { shard.mqttStores?.workLimit = 16 }
        plantBugs(in: shard)
        if shard.clock.usesLocalClock { simulation.clocks.trustClock(of: node) }
        let output = shard.flush(now: now, wall: wall)
        simulation.checker.observe(self, shard, output)
        charge(for: output)
        return output
    }

    func plantBugs(in shard: Shard) {
        if let bug = simulation.plant?.raftBug { shard.plant(bug) }
        if let bug = simulation.plant?.queueBug(of: node) { shard.queues.plant(bug) }
        if let bug = simulation.plant?.queueHostBug { shard.queues.plant(bug) }
        if let bug = simulation.plant?.streamBug { shard.queues.streams.planted.activeBug = bug }
        if let bug = simulation.plant?.shardBug { shard.plant(bug) }
        guard let bug = simulation.plant?.mqttBug else { return }
        shard.mqttStores?.planted.activeBug = bug
        broker.plant(bug)
    }

    /// Starts the disk and network work of a shard.
    func start(_ output: ShardOutput, of shard: Shard) {
        if !output.records.isEmpty { submit(output.records, ticket: output.ticket) }
        if !output.releases.isEmpty { log.release(output.releases) }
        for (peer, payload) in output.payloads {
            simulation.trace.note(node, "send", UInt64(peer.rawValue), UInt64(CRC32C.checksum(payload)))
            guard let link = peerLinks[peer] else { continue }
            if shard.number > 0 && link.route(of: self).map(workers[shard.number - 1].uses) != true { continue }
            simulation.network.send(payload, from: self, shard: shard.number, over: link)
        }
        for request in output.reads { read(request, for: shard) }
        for work in output.snapshotWork { perform(work, for: shard) }
    }

    /// Passes the events of any shard to the gateways.
    func deliver(_ output: ShardOutput, _ queueOutput: QueueOutput) {
        // Without streams there is only the search for orphaned files, which must not draw random numbers.
        if simulation.streams != nil || simulation.shovels != nil {
            streamFiles.run(queueOutput.streamJobs, of: output.shard)
        }
        output.forEachEvent(with: queueOutput) { broker.handle($0) }
        for (ticket, answer) in queueOutput.pieces { broker.pieceRequests.removeValue(forKey: ticket)?(answer) }
        if output.events.contains(.copyVerified) { simulation.setVolume(of: node) { $0.isCopy = false } }
        for action in output.events.compactMap(PeerAdmission.action) { perform(action) }
    }

    func setTimer() {
        let deadline = shard.nextDeadline
        guard deadline < timerDeadline else { return }
        timerDeadline = deadline
        timerGeneration += 1
        let generation = timerGeneration
        loop(at: max(deadline, now)) { [unowned self] in
            guard generation == timerGeneration else { return }
            timerDeadline = .distantFuture
            plantBugs(in: shard)
            shard.tick(now: now)
            flush()
        }
    }

    func ticked() {
        simulation.setVolume(of: node) { $0.knownStores = shard.rollbacks.knownStores }
        if !workers.isEmpty { shard.histories.noteDurable(frame: log.lastFrame) }
        broker.handle(.tick(now))
        clients.tick()
        receiveDigests()
        admitUnknownPeers()
        if simulation.options.operatorRole != nil {
            shard.copyVerifier.review(isListening: { simulation.process($0) != nil }, now: now)
            let free: UInt64 = simulation.cluster.alarmed == node ? 0 : 1 << 40
            broker.loop.alarms.observe(ResourceReading(memoryUsed: nil, diskFree: free))
        }
        setNeedsFlush()
        loop(after: .milliseconds(100)) { [unowned self] in ticked() }
    }

    // MARK: Messages

    func received(_ payload: Bytes, from peer: NodeID) {
        simulation.trace.note(node, "receive", UInt64(peer.rawValue), UInt64(CRC32C.checksum(payload)))
        if !shard.receive(payload, from: peer, now: now) {
            simulation.fail("peer protocol", "\(node) did not understand a payload of \(peer)")
        }
        setNeedsFlush()
    }

    func peerLinkBackedUp(_ peer: NodeID, _ link: VirtualPeerLink) {
        loop(after: .zero) { [unowned self] in
            guard peerLinks[peer] === link else { return }
            shard.setBackedUp(peer, true, now: now)
            if let route = link.route(of: self) { for worker in workers { worker.setBackedUp(route, true) } }
            setNeedsFlush()
        }
    }

    func peerLinkDrained(_ peer: NodeID, _ link: VirtualPeerLink) {
        guard peerLinks[peer] === link else { return }
        loop(after: .zero) { [unowned self] in
            shard.setBackedUp(peer, false, now: now)
            if let route = link.route(of: self) { for worker in workers { worker.setBackedUp(route, false) } }
            broker.handle(.peerLinkDrained(peer))
            setNeedsFlush()
        }
    }

    /// Proposes a change of the metadata without waiting for it, and returns the request's counter.
    func propose(_ command: TopologyCommand) -> UInt64 {
        defer { setNeedsFlush() }
        let request = shard.propose(command, now: now)
        if case .setQueueMembers = command { simulation.cluster.healing.noteOperator(request) }
        return request.counter
    }

    // MARK: Liveness

    /// Gives the failure detector an input, and hands its verdicts to the loop.
    func watch(_ body: (inout NodeLiveness, inout [LivenessVerdict]) -> Void) {
        var verdicts: [LivenessVerdict] = []
        body(&liveness, &verdicts)
        guard !verdicts.isEmpty else { return }
        loop(after: .microseconds(10)) { [unowned self] in
            for verdict in verdicts { handle(verdict) }
            setNeedsFlush()
        }
    }

    func handle(_ verdict: LivenessVerdict) {
        simulation.checker.takeovers.watchAllPeers(of: node)
        switch verdict {
        case .up(let peer, let incarnation):
            simulation.trace.note(node, "up", UInt64(peer.rawValue), UInt64(incarnation.rawValue))
            if let link = peerLinks[peer], link.other(than: self).shard.incarnation < incarnation { peerLinkDown(link) }
            shard.nodeUp(peer, incarnation, now: now)
            broker.handle(.nodeUp(peer))
        case .suspected(let peer, let reason):
            simulation.trace.log("\(node) suspects \(peer): \(reason)")
            simulation.trace.note(node, "suspects", UInt64(peer.rawValue), 0)
            shard.nodeSuspected(peer, hasEnded: reason.isEnd, now: now)
            broker.handle(.nodeDown(peer))
        case .stalled(let time):
            simulation.trace.note(node, "stalled", time.nanoseconds, 0)
            shard.nodeStalled(for: time, now: now)
        }
    }

    /// A connection of a dead process was reset by its kernel.
    func peerReset(_ peer: NodeID, _ incarnation: Incarnation) {
        watch { $0.linkReset(peer, incarnation, now: now, into: &$1) }
    }
}
