package import LogStore
import Logging
package import NIOCore
import NIOPosix
package import PeerLink
package import Primitives
import Topology

/// The server's shell around a ``NodeDriver``. It connects the driver to the clocks, the node log and the peer links.
///
/// Confined to its event loop.
package final class ReplicationNode {
    /// The configuration at startup. Only the peers' addresses change later.
    package internal(set) var configuration: NodeConfiguration
    /// The main shard. The other shards are reached through `Shard.workers`.
    package let shard: Shard
    /// Set once, by the initializer.
    package private(set) var driver: NodeDriver!
    package let opening: DirectoryOpening
    /// The event loop on which all methods must be called.
    package let eventLoop: any EventLoop
    /// The node's other event loops. A stall of any of them is reported to the peers.
    let otherLoops: [any EventLoop]
    let logger: Logger
    package let disk: FileDisk
    let io: ShardIO
    /// The event loops of the worker shards. Worker N is at index N - 1.
    private(set) var workers: [WorkerLoop] = []
    let digests: SharedDigests
    var peerLinks: PeerLinks?
    /// Whether the data directory has been used, but lacks the record of the cluster that it belongs to.
    let isLost: Bool
    /// Called with the reason if the node cannot continue, for example because its disk failed. The process must exit.
    package var onFailure: (String) -> Void = { _ in }
    /// Called with the reason if the process must restart. Instructions for the next start are in the data directory.
    package var onRestart: (String) -> Void = { _ in }

    /// When this instance was created, which is after log recovery.
    package let startedAt = Instant.now
    private var hasLoggedWaiting = false
    private var hasLoggedUnlistedPeers = false
    /// Leadership changes of queues that have not been logged yet.
    var leaderships = LeadershipSummary()
    /// The last write of a small file, which a stop waits for.
    private(set) var lastSave: EventLoopFuture<Void>?
    private var isRestarting = false
    private var hasOrderForOlderRelease = false
    private var directoryWait = DirectoryWaitMonitor()
    private var majorityWatch = LeaderlessMonitor()
    private var writeFailures = WriteFailureLog()
    private let timer: ShardTimer
    private var ticker: RepeatedTask?

    init(
        configuration: NodeConfiguration, opening: DirectoryOpening,
        directory: DirectoryInfo, recovered: RecoveredDirectory,
        disk: FileDisk, io: ShardIO, services: [any MachineService.Type],
        eventLoop: any EventLoop, otherLoops: [any EventLoop], workerLoops: [any EventLoop], logger: Logger
    ) {
        self.configuration = configuration
        self.opening = opening
        self.disk = disk
        self.eventLoop = eventLoop
        self.otherLoops = otherLoops + workerLoops
        self.logger = logger
        self.io = io
        self.timer = ShardTimer(on: eventLoop)
        self.digests = SharedDigests()
        self.shard = Shard(
            node: configuration.node, peers: configuration.peers.map(\.node), recovered: recovered,
            configuration: configuration.shard, services: services, seed: .random(in: .min ... .max), now: .now)
        isLost = shard.initialMembers.isEmpty && !recovered.isFresh
        precondition(workerLoops.count == shard.layout.workers)
        let nodeReference = UncheckedReference(self)
        shard.workers.start(recovered) {
            let worker = WorkerShard($0)
            let thread = WorkerLoop(worker, on: workerLoops[workers.count], io: io) { report in
                eventLoop.execute { nodeReference.value.handle(report) }
            }
            workers.append(thread)
            return thread
        }
        driver = NodeDriver(
            shard, directory: directory, mayHaveUnlistedPeers: configuration.mayHaveUnlistedPeers, shell: self)
    }

    package func setNeedsFlush() { driver.setNeedsFlush() }

    /// Passes the result of a read or of snapshot work to the main shard; from any thread.
    private lazy var runOnMainShard: @Sendable (@escaping @Sendable (Shard) -> Void) -> Void = {
        [eventLoop, nodeReference = UncheckedReference(self)] input in
        eventLoop.execute {
            input(nodeReference.value.shard)
            nodeReference.value.setNeedsFlush()
        }
    }

    private func handle(_ report: WorkerReport) {
        driver.handle(report)
        guard report.byteCount > 0 else { return }
        // Let the worker send more deliveries only after the next flush, which tells it which consumers are paused.
        eventLoop.execute { [window = workers[report.shard - 1].reports, bytes = report.byteCount] in
            window.handled(bytes)
        }
    }

    // MARK: Time

    /// How long bootstrapping may wait for the other nodes before a notice is logged.
    private static let formationNoticeDelay = Interval.seconds(5)

    func startTicking() {
        let nodeReference = UncheckedReference(self)
        let interval = TimeAmount.nanoseconds(Int64(NodeDriver.tickInterval.nanoseconds))
        ticker = eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in
            nodeReference.value.ticked()
        }
    }

    func stopTimers() {
        ticker?.cancel()
        timer.cancel()
    }

    private func ticked() {
        driver.ticked()
        if configuration.mayHaveUnlistedPeers { warnOfUnlistedPeers() }
        if !hasLoggedWaiting, let formation = driver.peers.formation,
            Instant.now - startedAt >= ReplicationNode.formationNoticeDelay
        {
            hasLoggedWaiting = true
            logger.notice("the cluster is not bootstrapped yet: \(formation.waitingFor)")
        }
        directoryWait.check(self)
        logLeaderlessGroups()
        writeFailures.logNewFailures(disk.writeFailures, now: .now, to: logger)
        for line in leaderships.takeDue(at: .now) { line.log(to: logger, of: shard, at: .now) }
    }

    /// Runs on a node whose configuration lists no peers. Warns if the cluster turns out to have other nodes.
    private func warnOfUnlistedPeers() {
        guard driver.peers.formation == nil, !hasLoggedUnlistedPeers, !shard.peerNodes.isEmpty else { return }
        hasLoggedUnlistedPeers = true
        logger.warning(
            """
            the cluster has other nodes, but the configuration lists none: add them to \
            cluster_formation.classic_config.nodes. Otherwise this node bootstraps a second cluster if it starts \
            without its data while they are down
            """)
    }

    private func logLeaderlessGroups() {
        // Do not report idle groups that wait for the background pass: they elect a leader on first use.
        if shard.campaigns.isRecoveringIdleGroups && shard.topologyLeader != nil { return majorityWatch.postpone() }
        switch majorityWatch.check(leaderless: shard.campaigns.leaderlessGroups, at: .now) {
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

    /// Calls `prepare` to write instructions for the next start, then requests a restart of the process.
    private func restart(_ reason: String, _ prepare: (inout NextStart, FileDisk) throws(DiskFailure) -> Void) {
        guard !isRestarting else { return }
        isRestarting = true
        do throws(DiskFailure) {
            var nextStart = try NextStart(on: disk)
            try prepare(&nextStart, disk)
            onRestart(reason)
        } catch {
            onFailure("\(reason); \(configuration.directory) cannot be written: \(error)")
        }
    }

    // MARK: Interface for the delegate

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

extension ReplicationNode: NodeShell {
    package var now: Instant { .now }
    package var wall: WallTime { .now }

    package func execute(_ task: @escaping () -> Void) {
        eventLoop.assumeIsolatedUnsafeUnchecked().execute { withExtendedLifetime(self, task) }
    }

    package func setTimer(_ time: Instant) { timer.set(time) { [self] in driver.timerFired() } }
    package func perform(_ output: ShardOutput) { io.perform(output, answer: runOnMainShard) }
    package var lastFrame: UInt64 { io.writer.lastFrame }
    package func setDiskAlarm(_ isRaised: Bool) { io.writer.setDiskAlarm(isRaised) }
    package func lendSegment() { io.writer.lendSegment() }

    /// Renews the stamp. If that fails on a copied directory, the peers must verify it again at the next start.
    package func renewStamp() { write("stamp") { try CopyDetectionStamp.renew(on: $0) } }

    package func markRolledBack() {
        write("stamp") { try CopyDetectionStamp.markRolledBack(on: $0) }
        // `restart` also writes this file on the event loop, so neither can undo the other's order.
        hasOrderForOlderRelease = (try? NextStart.scheduleSetAsideForOlderRelease(on: disk)) != nil
    }

    package func remember(_ standing: RememberedLog.Standing) {
        io.memory?.set(standing)
        guard standing == .current, hasOrderForOlderRelease else { return }
        hasOrderForOlderRelease = (try? NextStart(on: disk).write(to: disk)) == nil
    }

    package func save(_ peerLogPositions: [DirectoryID: ProcessLogPosition]) {
        write("known-stores") { try PeerLogPositions.write(peerLogPositions, to: $0) }
    }

    package func save(_ counts: StoredCounts, completion: @escaping (_ isDurable: Bool) -> Void) {
        lastSave = io.fileThread.runIfActive(eventLoop: eventLoop) { [disk] in try counts.write(to: disk) }
        lastSave?.assumeIsolatedUnsafeUnchecked().whenComplete { [self] result in
            guard case .failure(let error) = result else { return completion(true) }
            if !shard.startHistories.hasStaleCount {
                logger.warning("cannot write the file 'counts', so a reboot would make this node wait: \(error)")
            }
            completion(false)
        }
    }

    private func write(_ name: String, _ job: @escaping @Sendable (FileDisk) throws -> Void) {
        lastSave = io.fileThread.runIfActive(eventLoop: eventLoop) { [disk, logger] in
            do { try job(disk) } catch { logger.warning("cannot write the file '\(name)': \(error)") }
        }
    }

    package func end(_ ending: NodeEnding) {
        switch ending {
        case .setAside(let reason):
            // The old contents are kept, since they may include data that no other node has.
            let outcome = "the directory's contents are set aside, and the node copies all data from the other nodes"
            restart("\(reason): \(outcome)") { nextStart, disk throws(DiskFailure) in
                _ = try nextStart.scheduleSetAside(on: disk)
            }
        case .staleIncarnation(let known):
            // Start numbers derive from the clock. Either it was behind when this data directory was created, or the
            // node has run on another directory since it last used this one.
            restart("the peers have seen a later start of this node, so its clock is or was behind") {
                nextStart, disk throws(DiskFailure) in
                var randomness = SystemRandomNumberGenerator()
                nextStart.minimumIncarnation = known.randomSuccessor(using: &randomness)
                try nextStart.write(to: disk)
            }
        case .refused(let reason): onFailure(reason)
        case .newerMetadata:
            onFailure(
                "the metadata in \(configuration.directory) was written by a newer release: start the node "
                    + "with that release")
        }
    }

    package func note(_ notice: NodeNotice) {
        if case .event(let event) = notice { leaderships.add(event, at: .now) }
        notice.log(to: logger, of: shard, configuration)
    }
}

/// Carries a reference that is confined to an event loop through a `Sendable` closure that runs on that loop.
struct UncheckedReference<Value: AnyObject>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }
}
