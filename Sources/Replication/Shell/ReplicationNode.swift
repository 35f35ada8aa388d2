package import LogStore
import Logging
package import NIOCore
import NIOPosix
package import PeerLink
package import Primitives
import Topology

/// The thin shell around a shard: gives it time, the node log, the peer links and the loop's ticks.
///
/// Confined to its event loop. All inputs of one turn of the loop share a tick: the shard's work is collected and done
/// once at its end.
package final class ReplicationNode {
    /// What the node was told at start. Only the peers' addresses change later.
    package internal(set) var configuration: NodeConfiguration
    /// The main shard. `Shard.workers` leads to the others.
    package let shard: Shard
    /// What opening the store found, and how long it took.
    package let opening: StoreOpening
    /// Where all calls are made.
    package let eventLoop: any EventLoop
    /// The node's event loops besides; the peers hear of it when one of them hangs.
    let otherLoops: [any EventLoop]
    let logger: Logger
    /// What this start found in the data directory, as the others are told.
    let found: StoreMark?
    /// The data directory.
    package let disk: FileDisk
    let io: ShardIO
    /// The worker with the number N is at N - 1.
    private(set) var workers: [WorkerLoop] = []
    let digests: DigestBoard
    var links: PeerLinks?
    var formation: Formation?
    /// The store once held something, and no longer knows the cluster that it belongs to.
    let isLost: Bool
    /// Its owner; to be set before `start`.
    package weak var delegate: (any ReplicationNodeDelegate)?

    /// When nodes last asked to join the cluster.
    var applications: [NodeID: Instant] = [:]
    static let applicationInterval = Interval.seconds(2)

    /// When this start of the node began.
    package let startedAt = Instant.now
    /// What the log says only once.
    private var isTold = (waiting: false, joiners: false)
    /// What the log has yet to say of the leaderships of queues.
    var leaderships = LeadershipSummary()
    /// As the data directory has them.
    private var knownStores: [StoreID: ProcessFrame]
    private var nextKnownStores = Instant.zero
    /// An operator has accepted the data directory as it is, and the metadata have not heard of this start.
    private lazy var isAccepted = found == nil
    private var isRestarting = false
    private var majorities = MajorityWatch()
    private var isFlushScheduled = false
    private var isFlushing = false
    private var needsFlush = false
    private let timer: ShardTimer
    private var ticker: RepeatedTask?

    init(
        configuration: NodeConfiguration, opening: StoreOpening, found: StoreMark?,
        knownStores: [StoreID: ProcessFrame], recovered: RecoveredStore,
        disk: FileDisk, io: ShardIO, services: [any MachineService.Type],
        eventLoop: any EventLoop, otherLoops: [any EventLoop], workerLoops: [any EventLoop], logger: Logger
    ) {
        self.configuration = configuration
        self.opening = opening
        self.found = found
        self.knownStores = knownStores
        self.disk = disk
        self.eventLoop = eventLoop
        self.otherLoops = otherLoops + workerLoops
        self.logger = logger
        self.io = io
        self.timer = ShardTimer(on: eventLoop)
        self.digests = DigestBoard()
        self.shard = Shard(
            node: configuration.node, peers: configuration.peers.map(\.node), recovered: recovered,
            configuration: configuration.shard, services: services, seed: .random(in: .min ... .max), now: .now)
        isLost = shard.founders.isEmpty && !recovered.isFresh
        precondition(workerLoops.count == shard.layout.workers)
        let unsafe = UncheckedReference(self)
        shard.workers.start(recovered) { worker in
            let thread = WorkerLoop(worker, on: workerLoops[workers.count], io: io) { report in
                eventLoop.execute { unsafe.value.take(report) }
            }
            workers.append(thread)
            return thread
        }
        shard.rollbacks.remember(knownStores)
        if found == nil { shard.lossRecovery.startsOnAcceptedCopy() }
        if shard.founders.isEmpty {
            formation = Formation(
                node: configuration.node, store: recovered.storeID,
                configured: configuration.peers.map(\.node) + [configuration.node])
        }
    }

    // MARK: Ticks

    /// Asks for the end of the tick after the events that the loop has at hand.
    package func setNeedsFlush() {
        needsFlush = true
        guard !isFlushScheduled, !isFlushing else { return }
        isFlushScheduled = true
        let unsafe = UncheckedReference(self)
        eventLoop.execute { unsafe.value.scheduledFlush() }
    }

    private func scheduledFlush() {
        isFlushScheduled = false
        flush()
    }

    /// Passes within one tick: what one pass sets off here, the next one does.
    private static let passLimit = 4

    func flush() {
        isFlushing = true
        for _ in 0..<ReplicationNode.passLimit {
            needsFlush = false
            delegate?.flush(now: .now)
            // First, so that an interruption between the two readings cannot put the groups' times ahead for good.
            let wall = WallTime.now
            let output = shard.flush(now: .now, wall: wall)
            io.perform(output, answer: answerShard)
            for (peer, payload) in output.payloads { links?.send(payload, to: peer) }
            shard.workers.post(after: output)
            deliver(output)
            if !needsFlush { break }
        }
        followPeers()
        links?.flush()
        delegate?.flushed()
        noteBackedUpLinks()
        isFlushing = false
        publishDigests()
        if needsFlush || shard.hasPostponedWork { setNeedsFlush() }
        timer.fire(by: shard.nextDeadline) { [self] in
            shard.tick(now: .now)
            flush()
        }
    }

    /// Passes the result of a read or of snapshot work to the main shard; from any thread.
    private lazy var answerShard: @Sendable (@escaping @Sendable (Shard) -> Void) -> Void = {
        [eventLoop, unsafe = UncheckedReference(self)] input in
        eventLoop.execute {
            input(unsafe.value.shard)
            unsafe.value.setNeedsFlush()
        }
    }

    private func take(_ report: WorkerReport) {
        let news = shard.workers.take(report, frame: io.writer.lastFrame, now: .now)
        for (peer, payload) in news.output.payloads { links?.send(payload, to: peer) }
        // The worker must learn of a backed-up link before it is told that it may relay more.
        if !news.output.payloads.isEmpty { noteBackedUpLinks() }
        deliver(news.output)
        for peer in news.drained { delegate?.observe(.linkDrained(peer)) }
        for (peer, reason) in news.resets { links?.reset(peer, reason) }
        setNeedsFlush()
        guard report.byteCount > 0 else { return }
        // This task runs after the flush, which posts the gateways' reaction to the worker.
        eventLoop.execute { [window = workers[report.shard - 1].reports, bytes = report.byteCount] in
            window.handled(bytes)
        }
    }

    private func deliver(_ output: ShardOutput) {
        for event in output.events { report(event) }
        delegate?.deliver(output)
    }

    func logCompleted(_ completions: [LogCompletion]) {
        shard.histories.noteDurable(frame: io.writer.lastFrame)
        shard.logCompleted(completions, now: .now)
        if isFlushScheduled { return }
        flush()
    }

    /// During a disk alarm, the shards and the node log give back all the space that they can.
    package func setDiskAlarm(_ isRaised: Bool) {
        shard.logBudget.setDiskAlarm(isRaised, now: .now)
        io.writer.setDiskAlarm(isRaised)
        setNeedsFlush()
    }

    func logSpaceChanged(_ space: LogSpace) {
        let metadata: Logger.Metadata = ["directory": "\(configuration.directory)"]
        switch space {
        case .sufficient: logger.notice("the disk has space for the log again", metadata: metadata)
        case .short:
            logger.error(
                "the disk is full: cannot allocate another log segment; writes continue in the preallocated segments",
                metadata: metadata)
        case .exhausted:
            logger.error(
                "the disk is full: this node stores nothing until space is freed",
                metadata: metadata)
        }
        delegate?.observe(.logSpaceChanged(space))
        setNeedsFlush()
    }

    // MARK: Time

    private static let delegateTick = Interval.milliseconds(100)
    /// How long a first start may wait for the others before the operator is told.
    private static let formationPatience = Interval.seconds(5)

    /// Starts the regular tick of the delegate.
    func startTicking() {
        let unsafe = UncheckedReference(self)
        let interval = TimeAmount.nanoseconds(Int64(ReplicationNode.delegateTick.nanoseconds))
        ticker = eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in
            unsafe.value.ticked()
        }
    }

    func stopTimers() {
        ticker?.cancel()
        timer.cancel()
    }

    private func ticked() {
        delegate?.observe(.tick(.now))
        if !workers.isEmpty { shard.histories.noteDurable(frame: io.writer.lastFrame) }
        if configuration.mayHaveJoiners { watchJoiners() }
        if !isTold.waiting, let formation, Instant.now - startedAt >= ReplicationNode.formationPatience {
            isTold.waiting = true
            logger.notice("the cluster is not bootstrapped yet: \(formation.waitingFor)")
        }
        watchMajorities()
        for line in leaderships.takeDue(at: .now) { line.log(to: logger, of: shard, at: .now) }
        receiveDigests()
        applyForUnknownPeers()
        if nextKnownStores <= .now { noteKnownStores() }
        endAcceptance()
        setNeedsFlush()
    }

    /// A node that is configured to be alone founds its cluster when nobody has come, and warns when somebody has.
    private func watchJoiners() {
        if let formation { return act(on: formation.decision) }
        guard !isTold.joiners, !shard.peerNodes.isEmpty else { return }
        isTold.joiners = true
        logger.warning(
            """
            the cluster has other nodes, but the configuration lists none: add them to \
            cluster_formation.classic_config.nodes. Otherwise this node bootstraps a second cluster if it starts \
            without its data while they are down
            """)
    }

    /// The metadata know this start on a data directory that an operator has accepted: the next one is like any other.
    private func endAcceptance() {
        guard isAccepted, shard.isMetadataCurrent else { return }
        isAccepted = false
        let (disk, logger) = (disk, logger)
        io.snapshotThread.submit { _ in
            do throws(DiskFailure) {
                var order = try NextStart(on: disk)
                order.acceptsOlderCopy = false
                try order.write(to: disk)
            } catch {
                logger.warning("cannot update the file 'next-start': \(error)")
            }
        }
    }

    /// Marks the data directory as an original. If that fails, the next start verifies it again.
    func renewStamp() {
        let (disk, logger) = (disk, logger)
        io.snapshotThread.submit { _ in
            do throws(DiskFailure) {
                try DirectoryStamp.renew(on: disk)
            } catch {
                logger.warning("cannot write the file 'stamp': \(error)")
            }
        }
    }

    /// Leaves word of the other nodes' data directories for the next start.
    /// - Returns: done when the word is on the disk, or cannot be put there.
    @discardableResult
    func noteKnownStores() -> EventLoopFuture<Void> {
        nextKnownStores = .now + KnownStores.interval
        hearFrames()
        let known = shard.rollbacks.knownStores
        guard known != knownStores else { return eventLoop.makeSucceededVoidFuture() }
        knownStores = known
        // A backup that is written over the existing files is detected only if the stamp has changed since.
        if !shard.histories.isOnUnverifiedCopy { renewStamp() }
        let (disk, logger) = (disk, logger)
        return io.snapshotThread.runIfActive(eventLoop: eventLoop) {
            do throws(DiskFailure) {
                try KnownStores.write(known, to: disk)
            } catch {
                logger.warning("cannot save the peers' log positions: \(error)")
            }
        }
    }

    private func watchMajorities() {
        switch majorities.look(leaderless: shard.campaigns.leaderlessGroups, at: .now) {
        case .lost(let count)?:
            let isMetadataLost = shard.topologyLeader == nil
            let queues = isMetadataLost ? count - 1 : count
            let lost = (isMetadataLost ? ["the cluster's metadata"] : []) + (queues > 0 ? ["\(queues) queues"] : [])
            logger.error(
                "unavailable because there is no leader: \(lost.joined(separator: " and "))",
                metadata: ["reached": "\(shard.liveNodes)"])
        case .regained?: logger.notice("all queues and the metadata have a leader again")
        case nil: break
        }
    }

    // MARK: Starting anew

    /// Leaves the next start something to do, and has it come.
    func restart(_ reason: String, _ leave: (inout NextStart, FileDisk) throws(DiskFailure) -> Void) {
        guard !isRestarting else { return }
        isRestarting = true
        do throws(DiskFailure) {
            var order = try NextStart(on: disk)
            try leave(&order, disk)
            delegate?.restart(reason)
        } catch {
            delegate?.failed("\(reason); \(configuration.directory) cannot be written: \(error)")
        }
    }

    // MARK: Calls of the owner

    /// Proposes a change of the metadata; the answer is in `ShardOutput.topologyApplied` or `topologyExpired`.
    func propose(_ command: TopologyCommand) -> TopologyRequestID {
        defer { setNeedsFlush() }
        return shard.propose(command, now: .now)
    }

    /// How long writes of the node log with their syncs took, and the bytes written.
    package var logTotals: (syncs: BucketHistogram, bytes: UInt64) { io.writer.totals }

    /// What the scrub of the node log has done so far.
    package var scrubTotals: ScrubTotals { io.writer.scrubTotals }

    /// Whether a node is heard; true for this one.
    package func isUp(_ node: NodeID) -> Bool { shard.isUp(node) }

    /// The links to the other nodes, ascending by node.
    package var peerStatus: [PeerStatus] {
        let workers = workers.flatMap(\.traffic)
        return (links?.snapshot() ?? []).map { status in
            var status = status
            for (peer, traffic) in workers where peer == status.endpoint.node { status.traffic += traffic }
            return status
        }
    }
}

/// A loop-confined reference that a closure carries back to its loop.
struct UncheckedReference<Value: AnyObject>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }
}
