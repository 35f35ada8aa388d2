package import LogStore
package import Logging
package import NIOCore
import NIOPosix
import PeerLink
package import Primitives
import Synchronization
import Topology

package enum NodeStartFailure: Error, CustomStringConvertible {
    case unusableDirectory(directory: String, LogStoreFailure)
    case peers(String)
    /// The data directory has been used, but lacks the record of the cluster's members. The record may have been lost,
    /// so the node must not bootstrap a new cluster.
    case clusterUnknown(directory: String)
    /// The data directory belongs to another node. Nodes are identified by their configured numbers.
    case otherNode(directory: String, owner: NodeID, configured: NodeID)
    /// The data directory holds a group whose state machine this release does not have.
    case unknownKind(directory: String, UnknownGroupKind)
    /// The log holds an unfinished forced recovery, and nothing shows that an operator has just ordered it.
    case staleRecovery(directory: String)

    package var description: String {
        switch self {
        case .unusableDirectory(let directory, let failure): "cannot use the data directory \(directory): \(failure)"
        case .unknownKind(let directory, let unknown):
            "cannot use the data directory \(directory): \(unknown). Start the newer release that wrote it"
        case .staleRecovery(let directory):
            "the data directory \(directory) holds a forced recovery that was ordered over an hour ago or "
                + "before a reboot. If it is a restored snapshot, start the node with an empty directory. "
                + "If the cluster has not run since, confirm the recovery with "
                + "'warren recover \(directory) --moved --unsafe'"
        case .peers(let reason): "cannot listen for peer connections: \(reason)"
        case .clusterUnknown(let directory):
            "the data directory \(directory) has lost its cluster record. If the other nodes have all their "
                + "data, delete this directory and start the node, which then copies all data from them"
        case .otherNode(let directory, let owner, let configured):
            "the data directory \(directory) belongs to node \(owner.rawValue), but this node is configured as "
                + "node \(configured.rawValue): a node must keep its number in "
                + "cluster_formation.classic_config.nodes.N"
        }
    }
}

package struct DirectoryOpening: Sendable {
    package let startedAt: WallTime
    package let duration: Interval
    package let incarnation: Incarnation
    package let report: RecoveryReport

    package init(startedAt: WallTime, duration: Interval, incarnation: Incarnation, report: RecoveryReport) {
        self.startedAt = startedAt
        self.duration = duration
        self.incarnation = incarnation
        self.report = report
    }
}

/// The state recovered from the data directory, to be passed to the node's event loop.
package final class OpenedDirectory: Sendable {
    let configuration: NodeConfiguration
    /// The log and its recovered state. Nil once the node has taken them, so that they can be freed.
    private let contents: Mutex<(NodeLog<FileDisk>, RecoveredDirectory)?>
    let opening: DirectoryOpening
    let directory: DirectoryInfo
    let memory: MemoryFile?

    /// Opens the data directory and recovers the log. Logs the progress every second, and then the result. This call
    /// blocks, so it must not run on an event loop.
    ///
    /// - Throws: `NodeStartFailure.unusableDirectory` or `NodeStartFailure.staleRecovery`.
    package init(configuration: NodeConfiguration, logger: Logger) throws(NodeStartFailure) {
        self.configuration = configuration
        let startedAt = WallTime.now
        let began = Instant.now
        var nextLogAt = began + OpenedDirectory.progressInterval
        let log: NodeLog<FileDisk>
        let recovered: RecoveredDirectory
        var nextStart: NextStart
        do throws(LogStoreFailure) {
            let disk: FileDisk
            do throws(DiskFailure) {
                disk = try FileDisk(path: configuration.directory)
                nextStart = try NextStart(on: disk)
                // A request that a snapshot has preserved must not vouch for the restore of that snapshot.
                try disk.removeIfPresent(VouchRequest.fileName)
                // A node that starts afresh forgets its peers' log positions, or it might wrongly report a rollback.
                if nextStart.setAside != nil { try PeerLogPositions.remove(from: disk) }
            } catch {
                throw .disk(error)
            }
            if let name = nextStart.setAside {
                try nextStart.setAside(on: disk)
                logger.warning(
                    "the contents of this data directory were set aside; the node copies all data from the other nodes",
                    metadata: ["directory": "\(configuration.directory)/\(name)"])
            }
            var randomness = SystemRandomNumberGenerator()
            if nextStart.acceptsOlderCopy { try OpenedDirectory.orderRecovery(on: disk) }
            (log, recovered) = try NodeLog.open(
                disk: disk, configuration: configuration.log,
                firstIncarnation: max(
                    OpenedDirectory.firstIncarnation(startedAt), nextStart.minimumIncarnation ?? Incarnation(1)),
                randomness: &randomness
            ) { progress in
                guard Instant.now >= nextLogAt else { return }
                nextLogAt = .now + OpenedDirectory.progressInterval
                logger.info("opening the data directory", metadata: OpenedDirectory.metadata(progress))
            }
            memory = OpenedDirectory.memoryFile(for: disk, recovered.directoryID, logger: logger)
            let isTrusted = nextStart.isTrusted(at: startedAt)
            let remembered = RememberedLog(recovered, after: memory?.log, isRecovered: isTrusted)
            memory?.log = remembered
            do throws(DiskFailure) { try NextStart().write(to: disk) } catch { throw .disk(error) }
            // The stamp of a directory that was just emptied describes its former contents.
            let origin = recovered.isFresh ? .original : (try? CopyDetectionStamp.origin(of: disk)) ?? .original
            directory = DirectoryInfo(on: disk, origin: origin, memory: remembered, isTrusted: isTrusted)
            if origin == .copy { logger.notice("this data directory is a copy, which the other nodes must verify") }
            // Rewrite the file `stamp`, whose inode reveals a copied directory. On a full disk the old one stays valid.
            if origin == .original { try? CopyDetectionStamp.renew(on: disk) }
        } catch {
            throw .unusableDirectory(directory: configuration.directory, error)
        }
        // A restored snapshot would repeat the recovery, and discard what was confirmed since the first one.
        if directory.counts != nil, directory.memory != .current, !nextStart.acceptsOlderCopy,
            recovered.groups.contains(where: { $0.group == .topology && ReplicaMetadata(storedIn: $0).awaitsEpoch })
        {
            throw .staleRecovery(directory: configuration.directory)
        }
        contents = Mutex((log, recovered))
        opening = DirectoryOpening(
            startedAt: startedAt, duration: .now - began, incarnation: recovered.incarnation, report: recovered.report)
        logger.info(
            "data directory opened", metadata: OpenedDirectory.metadata(opening, directory: configuration.directory))
    }

    private static func memoryFile(for disk: FileDisk, _ directoryID: DirectoryID, logger: Logger) -> MemoryFile? {
        do throws(DiskFailure) {
            return try MemoryFile(for: disk, directoryID: directoryID)
        } catch {
            logger.warning(
                "every restart of this node counts as a reboot; set RUNTIME_DIRECTORY to a directory on tmpfs: \(error)"
            )
            return nil
        }
    }

    /// Continues a recovery that `warren recover --older-copy` of an earlier release has ordered.
    private static func orderRecovery(on disk: FileDisk) throws(LogStoreFailure) {
        var randomness = SystemRandomNumberGenerator()
        do {
            try NodeLog.amend(disk: disk, randomness: &randomness, ForcedRecovery.olderCopy.records)
        } catch {
            // Ignore an empty directory: its contents may have been set aside since the recovery was ordered.
            guard case .identityMissing = error else { throw error }
        }
    }

    fileprivate func takeContents() -> (NodeLog<FileDisk>, RecoveredDirectory) {
        guard let taken = contents.withLock({ $0.take() }) else { preconditionFailure("the store has a node already") }
        return taken
    }

    /// Returns the minimum start number (incarnation): the wall clock in seconds. A node's start numbers must increase
    /// strictly, even across data directories, but an empty directory has no counter and a rolled-back one has a stale
    /// counter. Each start therefore uses the clock or the next counter value, whichever is higher.
    private static func firstIncarnation(_ now: WallTime) -> Incarnation {
        let seconds = now.milliseconds / 1_000
        // Ignore a clock that is decades ahead: the 32-bit start number derived from it would have no room to grow.
        return Incarnation(seconds < UInt64(clockLimit) ? UInt32(max(1, seconds)) : 1)
    }

    private static let clockLimit = CounterBound.segment - (1 << 24)

    private static let progressInterval = Interval.seconds(1)

    private static func metadata(_ progress: OpeningProgress) -> Logger.Metadata {
        ["segments": "\(progress.segments) of \(progress.of)", "bytes": "\(progress.bytesRead)"]
    }

    private static func metadata(_ opening: DirectoryOpening, directory: String) -> Logger.Metadata {
        let report = opening.report
        return [
            "directory": "\(directory)", "incarnation": "\(opening.incarnation)", "segments": "\(report.segments)",
            "sealed": "\(report.sealedSegments)", "frames": "\(report.frames)", "records": "\(report.records)",
            "bytes_read": "\(report.bytesRead)", "torn_bytes": "\(report.tornBytes)",
            "damaged": "\(report.damagedRecords)", "lost_frames": "\(report.lostFrames)",
            "clean_stop": "\(report.cleanStop)", "ms": "\(opening.duration.nanoseconds / 1_000_000)",
        ]
    }
}

extension ReplicationNode {
    /// Creates a node, which is inactive until `start`. Must be called on the event loop.
    ///
    /// - Parameters:
    ///   - services: the kinds of state machines that the node can host.
    ///   - otherLoops: the node's other event loops, which are watched for stalls.
    ///   - workerLoops: one for each worker shard of the configured `ShardLayout`.
    package convenience init(
        directory opened: OpenedDirectory, services: [any MachineService.Type], eventLoop: any EventLoop,
        otherLoops: [any EventLoop] = [], workerLoops: [any EventLoop] = [], logger: Logger
    ) {
        eventLoop.preconditionInEventLoop()
        let inbox = LogInbox(eventLoop: eventLoop)
        let (log, recovered) = opened.takeContents()
        let reader = LogReader(disk: log.disk)
        let writer = LogWriter(
            log: log, memory: opened.memory, onCompletion: { inbox.completed($0) },
            onFailure: { inbox.failed("\($0)") },
            isLive: { inbox.asked($0, answer: $1) }, onRelocation: { inbox.relocated($0) },
            onRetirement: { reader.forget($0) }, onSpaceChange: { inbox.spaceChanged($0) },
            scrub: opened.configuration.scrub, onScrub: { inbox.scrubbed($0) })
        self.init(
            configuration: opened.configuration, opening: opened.opening,
            directory: opened.directory, recovered: recovered, disk: log.disk,
            io: ShardIO(writer: writer, reader: reader, memory: opened.memory), services: services,
            eventLoop: eventLoop,
            otherLoops: otherLoops, workerLoops: workerLoops, logger: logger)
        inbox.workers.withLock { [workers] in $0 = workers }
        inbox.node.withLock { $0 = UncheckedReference(self) }
    }

    /// Listens for peers, connects to them and starts replication.
    ///
    /// - Throws: `NodeStartFailure.peers` if the node cannot listen on the peer address; `.clusterUnknown`,
    ///   `.otherNode` or `.unknownKind` if it cannot use the data directory.
    package func start() throws(NodeStartFailure) {
        guard !isLost else { throw .clusterUnknown(directory: configuration.directory) }
        if let owner = shard.directories.localDirectoryOwner, owner != configuration.node {
            throw .otherNode(directory: configuration.directory, owner: owner, configured: configuration.node)
        }
        if let unknown = shard.workers.fromAll(\.lifecycle.unknownGroups).joined().first {
            throw .unknownKind(directory: configuration.directory, unknown)
        }
        reportDamage()
        var link = PeerLinkConfiguration(
            identity: PeerIdentity(
                node: configuration.node, directoryID: shard.directoryID, incarnation: shard.incarnation),
            cluster: driver.peers.clusterID, listen: configuration.listen, peers: endpoints,
            secrets: configuration.secrets)
        link.bindPort = configuration.bindPort
        link.features = configuration.shard.featureLevel.bits
        link.requiredFeatures = FeatureLevel.floor.bits
        link.hasPrivateDescriptors = configuration.ownsProcess
        link.positionAtStartup = shard.startHistories.positionAtStartup
        link.liveness = configuration.liveness
        link.encryption = configuration.encryption
        link.workers = workers.count
        let writer = io.writer
        let digests = self.digests
        let links = PeerLinks(
            configuration: link, eventLoop: eventLoop, otherLoops: otherLoops,
            sources: HeartbeatSources(
                pendingSyncTime: { writer.oldestUnfinishedSync(at: $0) }, digest: { digests.digest(for: $0) },
                frame: { writer.lastFrame }, wall: { .now }),
            logger: logger)
        links.bootstrap = DirectoryReport(members: shard.initialMembers).encoded()
        links.delegate = driver.peers
        self.peerLinks = links
        link.limits.backedUpBytes = min(link.limits.backedUpBytes, configuration.shard.tickBytesLimit)
        for (position, worker) in workers.enumerated() {
            worker.start(number: position + 1, links: link, heartbeats: links.heartbeats)
        }
        do throws(SocketFailure) {
            try links.start { [workers] descriptor, number in workers[number - 1].adopt(descriptor) }
        } catch {
            throw .peers("\(error)")
        }
        io.snapshotThread.start()
        io.fileThread.start()
        startTicking()
        driver.start(links: links)
    }

    /// Logs the damage, data loss and voting restrictions that recovery found.
    private func reportDamage() {
        let recovery = opening.report
        let directory: Logger.MetadataValue = "\(configuration.directory)"
        let lost = shard.lossRecovery.unreportedLosses
        if !lost.isEmpty {
            logger.warning(
                "'warren recover' removed permanently lost nodes from the quorum; data that only they had is lost",
                metadata: ["nodes": "\(lost)"])
        }
        if recovery.tornBytes > 0 {
            logger.notice(
                "discarded an incomplete last write; it was never confirmed to a client",
                metadata: ["directory": directory, "bytes": "\(recovery.tornBytes)"])
        }
        if recovery.damagedRecords + recovery.lostFrames + recovery.damagedFooters > 0 {
            logger.error(
                "the data directory is damaged; repairing it from other replicas",
                metadata: [
                    "directory": directory, "damaged_records": "\(recovery.damagedRecords)",
                    "lost_frames": "\(recovery.lostFrames)", "damaged_footers": "\(recovery.damagedFooters)",
                ])
        }
        guard !shard.lifecycle.mayVote else { return }
        logger.error(
            """
            this data directory has lost records, possibly including votes. The node still follows and serves clients, \
            but will never vote or lead again, so the cluster needs a majority without it. To fix this, stop the node, \
            delete its data directory and start it; it then copies all data from the other nodes
            """, metadata: ["directory": directory])
    }
}
