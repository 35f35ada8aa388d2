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
    /// What the node was told at start.
    package let configuration: NodeConfiguration
    /// All replicas of the node.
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
    let writer: LogWriter
    let reader: LogReader
    let digests: DigestBoard
    /// Encodes and decodes snapshots.
    let snapshotThread = NIOThreadPool(numberOfThreads: 1)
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
    private var timer: Scheduled<Void>?
    private var timerDeadline = Instant.distantFuture
    private var ticker: RepeatedTask?

    init(
        configuration: NodeConfiguration, opening: StoreOpening, found: StoreMark?,
        knownStores: [StoreID: ProcessFrame], recovered: RecoveredStore,
        disk: FileDisk, writer: LogWriter, reader: LogReader, services: [any MachineService.Type],
        eventLoop: any EventLoop, otherLoops: [any EventLoop], logger: Logger, seed: UInt64
    ) {
        self.configuration = configuration
        self.opening = opening
        self.found = found
        self.knownStores = knownStores
        self.disk = disk
        self.eventLoop = eventLoop
        self.otherLoops = otherLoops
        self.logger = logger
        self.writer = writer
        self.reader = reader
        self.digests = DigestBoard()
        self.shard = Shard(
            node: configuration.node, peers: configuration.peers.map(\.node), recovered: recovered,
            configuration: configuration.shard, services: services, seed: seed, now: .now)
        shard.rollbacks.remember(knownStores)
        if found == nil { shard.lossRecovery.startsOnAcceptedCopy() }
        isLost = shard.founders.isEmpty && !recovered.isFresh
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
            perform(shard.flush(now: .now, wall: wall))
            if !needsFlush { break }
        }
        followPeers()
        links?.flush()
        delegate?.flushed()
        noteBackedUpLinks()
        isFlushing = false
        publishDigests()
        if needsFlush || shard.hasPostponedWork { setNeedsFlush() }
        setTimer()
    }

    private func perform(_ output: ShardOutput) {
        if !output.records.isEmpty { writer.submit(output.records, ticket: output.ticket) }
        if !output.releases.isEmpty { writer.release(output.releases) }
        for (peer, payload) in output.payloads { links?.send(payload, to: peer) }
        for request in output.reads { read(request) }
        for work in output.snapshotWork { perform(work) }
        for event in output.events { report(event) }
        delegate?.deliver(output)
    }

    private func read(_ request: ReadRequest) {
        let unsafe = UncheckedReference(self)
        let loop = eventLoop
        reader.submit(request.locations) { results in
            loop.execute { unsafe.value.readCompleted(request.id, results) }
        }
    }

    private func perform(_ work: SnapshotWork) {
        let unsafe = UncheckedReference(self)
        let loop = eventLoop
        snapshotThread.submit { _ in
            let result = work.run()
            loop.execute {
                unsafe.value.shard.snapshotJobs.finished(work.id, result, now: .now)
                unsafe.value.setNeedsFlush()
            }
        }
    }

    private func readCompleted(_ id: UInt64, _ results: [Result<Entry, EntryReadFailure>]) {
        var entries: [Entry] = []
        var failure: EntryReadFailure?
        for result in results {
            switch result {
            case .success(let entry) where failure == nil: entries.append(entry)
            case .success: break
            case .failure(let reason): failure = failure ?? reason
            }
        }
        if entries.isEmpty, let failure {
            shard.entryLoader.readCompleted(id, .failure(failure), now: .now)
        } else {
            shard.entryLoader.readCompleted(id, .success(entries), now: .now)
        }
        setNeedsFlush()
    }

    func logCompleted(_ completions: [LogCompletion]) {
        shard.histories.noteDurable(frame: writer.lastFrame)
        shard.logCompleted(completions, now: .now)
        if isFlushScheduled { return }
        flush()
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

    private func setTimer() {
        let deadline = shard.nextDeadline
        guard deadline < timerDeadline else { return }
        timer?.cancel()
        timerDeadline = deadline
        let unsafe = UncheckedReference(self)
        let delay = deadline - .now
        timer = eventLoop.scheduleTask(in: .nanoseconds(Int64(clamping: delay.nanoseconds))) {
            unsafe.value.timerFired()
        }
    }

    private func timerFired() {
        timerDeadline = .distantFuture
        shard.tick(now: .now)
        flush()
    }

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
        timer?.cancel()
    }

    private func ticked() {
        delegate?.observe(.tick(.now))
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
        snapshotThread.submit { _ in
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
        snapshotThread.submit { _ in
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
        return snapshotThread.runIfActive(eventLoop: eventLoop) {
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

    /// Sends bytes to the broker of another node's event loop; lost with the link.
    package func sendToGateway(of peer: NodeID, loop: UInt16, _ payload: Bytes) {
        shard.sendToGateway(of: peer, loop: loop, payload)
        setNeedsFlush()
    }

    /// Who leads a group, as far as this node knows, and in which term.
    package func leader(of group: GroupID) -> (node: NodeID?, term: Term) { shard.leader(of: group) }

    /// How long writes of the node log with their syncs took, and the bytes written.
    package var logTotals: (syncs: BucketHistogram, bytes: UInt64) { writer.totals }

    /// What the scrub of the node log has done so far.
    package var scrubTotals: ScrubTotals { writer.scrubTotals }

    /// Whether a node is heard; true for this one.
    package func isUp(_ node: NodeID) -> Bool { shard.isUp(node) }

    /// The links to the other nodes, ascending by node.
    package var peerStatus: [PeerStatus] { links?.snapshot() ?? [] }
}

/// A loop-confined reference that a closure carries back to its loop.
struct UncheckedReference<Value: AnyObject>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }
}
