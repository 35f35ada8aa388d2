package import LogStore
import Logging
package import NIOCore
package import PeerLink
package import Primitives
import Topology

/// The I/O shell of the main shard. It connects the shard to the clock, the node log and the peer links.
///
/// Confined to its event loop. All inputs of one loop iteration share a tick, at whose end the shard's output is
/// collected and performed.
package final class ReplicationNode {
    /// The configuration at startup. Only the peers' addresses change later.
    package internal(set) var configuration: NodeConfiguration
    /// The main shard. The other shards are reached through `Shard.workers`.
    package let shard: Shard
    /// What opening the data directory found, and how long it took.
    package let opening: StoreOpening
    /// The event loop on which all methods must be called.
    package let eventLoop: any EventLoop
    /// The node's other event loops. A stall of any of them is reported to the peers.
    let otherLoops: [any EventLoop]
    let logger: Logger
    package let disk: FileDisk
    let io: ShardIO
    /// The event loops of the worker shards. Worker N is at index N - 1.
    private(set) var workers: [WorkerLoop] = []
    let digests: DigestBoard
    var peerLinks: PeerLinks?
    var formation: Formation?
    let admission: PeerAdmission
    /// Whether the data directory has been used, but lacks the record of the cluster that it belongs to.
    let isLost: Bool
    /// The receiver of the node's output and events. It must be set before `start`.
    package weak var delegate: (any ReplicationNodeDelegate)?

    /// When this instance was created, which is after log recovery.
    package let startedAt = Instant.now
    private var hasLoggedWaiting = false
    private var hasLoggedJoiners = false
    /// Leadership changes of queues that have not been logged yet.
    var leaderships = LeadershipSummary()
    private(set) var rollbackFiles: RollbackFiles
    private var nextKnownStores = Instant.zero
    private var isRestarting = false
    private var majorities = MajorityWatch()
    private var writeFailures = WriteFailureLog()
    private var nextFlush = NextFlush.unplanned

    private enum NextFlush {
        case unplanned, scheduled
        /// The break after a very long tick, which a finished disk read must not cut short.
        case afterBreak
    }

    private var isFlushing = false
    private var needsFlush = false
    private let timer: ShardTimer
    private var ticker: RepeatedTask?

    init(
        configuration: NodeConfiguration, opening: StoreOpening,
        knownStores: [StoreID: ProcessFrame], recovered: RecoveredStore,
        disk: FileDisk, io: ShardIO, services: [any MachineService.Type],
        eventLoop: any EventLoop, otherLoops: [any EventLoop], workerLoops: [any EventLoop], logger: Logger
    ) {
        self.configuration = configuration
        self.opening = opening
        self.rollbackFiles = RollbackFiles(
            disk: disk, thread: io.snapshotThread, logger: logger, knownStores: knownStores)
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
        admission = PeerAdmission(shard)
        isLost = shard.founders.isEmpty && !recovered.isFresh
        precondition(workerLoops.count == shard.layout.workers)
        let unsafe = UncheckedReference(self)
        shard.workers.start(recovered) { worker in
            let thread = WorkerLoop(worker, on: workerLoops[workers.count], io: io) { report in
                eventLoop.execute { unsafe.value.handle(report) }
            }
            workers.append(thread)
            return thread
        }
        shard.rollbacks.restore(knownStores)
        if shard.founders.isEmpty {
            formation = Formation(
                node: configuration.node, store: recovered.storeID,
                configured: configuration.peers.map(\.node) + [configuration.node])
        }
    }

    // MARK: Ticks

    /// Schedules a flush, which ends the tick, after the events that are already pending on the loop.
    package func setNeedsFlush() {
        needsFlush = true
        guard nextFlush == .unplanned, !isFlushing else { return }
        nextFlush = .scheduled
        let unsafe = UncheckedReference(self)
        eventLoop.execute { unsafe.value.scheduledFlush() }
    }

    private func scheduledFlush() {
        nextFlush = .unplanned
        flush()
    }

    /// The maximum number of flush passes in a tick. Each pass handles the local work that the previous one caused.
    private static let passLimit = 4

    func flush() {
        isFlushing = true
        if nextFlush == .afterBreak { nextFlush = .unplanned }
        let began = Instant.now
        for pass in 0..<ReplicationNode.passLimit {
            needsFlush = false
            delegate?.flush(now: pass == 0 ? began : .now)
            // Read the wall clock before the monotonic one, so a pause between them cannot push timestamps ahead.
            let wall = WallTime.now
            let output = shard.flush(now: .now, wall: wall)
            io.perform(output, answer: answerShard)
            for (peer, payload) in output.payloads { peerLinks?.send(payload, to: peer) }
            shard.workers.post(after: output)
            deliver(output)
            if !needsFlush { break }
        }
        followPeers()
        peerLinks?.flush()
        delegate?.flushed()
        noteBackedUpPeers()
        isFlushing = false
        publishDigests()
        var deadline = shard.nextDeadline
        // The event loop reads no socket while a task is due, so a long tick is followed by a short break.
        let length = Instant.now - began
        if length > .milliseconds(20) && nextFlush == .unplanned {
            nextFlush = .afterBreak
            timer.clear()
            deadline = .now + .milliseconds(2)
        } else if needsFlush || shard.hasPostponedWork {
            if length < .milliseconds(3) { setNeedsFlush() } else { deadline = .now + .microseconds(100) }
        }
        timer.fire(by: deadline) { [self] in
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

    private func handle(_ report: WorkerReport) {
        let effects = shard.workers.handle(report, frame: io.writer.lastFrame, now: .now)
        for (peer, payload) in effects.output.payloads { peerLinks?.send(payload, to: peer) }
        // Check for congested peer links now, so that the worker hears of them before it gets credit to send more.
        if !effects.output.payloads.isEmpty { noteBackedUpPeers() }
        deliver(effects.output)
        for peer in effects.drained { delegate?.observe(.peerLinkDrained(peer)) }
        for (peer, reason) in effects.resets { peerLinks?.reset(peer, reason) }
        setNeedsFlush()
        guard report.byteCount > 0 else { return }
        // Let the worker send more deliveries only after the next flush, which tells it which consumers are paused.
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
        if nextFlush != .unplanned { return }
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
    /// How long bootstrapping may wait for the other nodes before a notice is logged.
    private static let formationNoticeDelay = Interval.seconds(5)

    /// Starts the periodic timer for housekeeping and `NodeEvent.tick`.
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
        if let decision = formation?.decision { act(on: decision) }
        if configuration.mayHaveJoiners { watchJoiners() }
        if !hasLoggedWaiting, let formation, Instant.now - startedAt >= ReplicationNode.formationNoticeDelay {
            hasLoggedWaiting = true
            logger.notice("the cluster is not bootstrapped yet: \(formation.waitingFor)")
        }
        watchMajorities()
        writeFailures.review(disk.writeFailures, now: .now, to: logger)
        for line in leaderships.takeDue(at: .now) { line.log(to: logger, of: shard, at: .now) }
        receiveDigests()
        admitUnknownPeers()
        shard.copyVerifier.review(isListening: { peerLinks?.isListening($0) ?? false }, now: .now)
        if nextKnownStores <= .now { noteKnownStores() }
        setNeedsFlush()
    }

    /// Runs on a node whose configuration lists no peers. Warns if the cluster turns out to have other nodes.
    private func watchJoiners() {
        guard formation == nil, !hasLoggedJoiners, !shard.peerNodes.isEmpty else { return }
        hasLoggedJoiners = true
        logger.warning(
            """
            the cluster has other nodes, but the configuration lists none: add them to \
            cluster_formation.classic_config.nodes. Otherwise this node bootstraps a second cluster if it starts \
            without its data while they are down
            """)
    }

    /// Saves the peers' log positions for the next start.
    /// - Returns: a future that completes when the write has finished or failed.
    @discardableResult
    func noteKnownStores() -> EventLoopFuture<Void> {
        nextKnownStores = .now + KnownStores.interval
        syncPeerFrames()
        return rollbackFiles.save(
            shard.rollbacks.knownStores, isUnverifiedCopy: shard.copyVerifier.isPending, on: eventLoop)
    }

    private func watchMajorities() {
        // Idle groups that wait for their turn are available: they elect on first use.
        if shard.campaigns.isRecoveringIdleGroups && shard.topologyLeader != nil { return majorities.postpone() }
        switch majorities.check(leaderless: shard.campaigns.leaderlessGroups, at: .now) {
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

    // MARK: Restarting

    /// Lets `leave` write instructions for the next start, then asks the delegate to restart the process.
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

    // MARK: Interface for the delegate

    /// The latency of node log writes, including their syncs, and the number of bytes written.
    package var logTotals: (syncs: BucketHistogram, bytes: UInt64) { io.writer.totals }

    package var scrubTotals: ScrubTotals { io.writer.scrubTotals }

    /// Whether the failure detector considers a node up; true for this node.
    package func isUp(_ node: NodeID) -> Bool { shard.isUp(node) }

    /// The peer links to the other nodes, ascending by node.
    package var peerStatus: [PeerStatus] {
        let workers = workers.flatMap(\.traffic)
        return (peerLinks?.snapshot() ?? []).map { status in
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
