import LogStore
import Logging
import Primitives
import Topology

extension ShardEvent {
    /// Logs the event. `shard` provides the names of nodes and queues.
    func log(to logger: Logger, of shard: Shard) {
        func name(of node: NodeID) -> String { shard.topology.name(of: node) }
        switch self {
        // Queues use the debug level, because `LeadershipSummary` logs their changes in aggregate.
        case .becameLeader(let group, let term, let previousLeader):
            let level: Logger.Level = group == .topology ? .info : .debug
            guard level >= logger.logLevel else { return }
            var metadata = shard.topology.logMetadata(of: group, in: term)
            if let previousLeader {
                metadata["after"] = .predecessor(previousLeader.node, isUp: previousLeader.isUp)
                metadata["gap_ms"] = .milliseconds(previousLeader.gap)
            }
            logger.log(level: level, "became leader", metadata: metadata)
        case .steppedDown(let group, let term):
            let level: Logger.Level = group == .topology ? .info : .debug
            logger.log(level: level, "stepped down", metadata: shard.topology.logMetadata(of: group, in: term))
        case .malformedMessage(let node, let reason):
            logger.error(
                "malformed message from \(name(of: node))",
                metadata: ["node": "\(node)", "reason": "\(reason)"])
        case .foreignDirectory(let node, let directoryID):
            logger.error(
                "\(name(of: node)) is running on a data directory that has been replaced; ignoring its messages",
                metadata: ["node": "\(node)", "store": "\(directoryID)"])
        case .awaitsSurvivors(let nodes):
            logger.warning(
                """
                'warren recover' was run on this node, which now waits for all surviving nodes. Start them. If some of \
                them are lost too, run it again on every survivor and add those nodes with --lost
                """, metadata: ["nodes": "\(nodes)"])
        case .healing(let event): event.log(to: logger, shard.topology)
        case .wentBack(let node, let directoryID):
            logger.error(
                """
                \(name(of: node)) is missing writes that it acknowledged: its data directory was rolled back, or \
                its disk lost synced data
                """,
                metadata: ["node": "\(node)", "store": "\(directoryID)"])
        case .directoryVerified(by: .vouched):
            logger.warning("an operator has vouched that this data directory was not restored")
        case .directoryVerified(by: .witnessed):
            logger.info("a witness has confirmed that this data directory is up to date")
        case .directoryVerified: logger.notice("the other nodes have confirmed that this data directory is up to date")
        case .rollbackProved: logger.error("this data directory was rolled back to an older copy")
        case .historiesDiverged(let node):
            logger.error(
                """
                this node and \(name(of: node)) have diverged histories, because a node was restored from an \
                older copy, or recovered, while other nodes were down. They do not replicate to each other; the side \
                without a majority will set its data aside
                """, metadata: ["node": "\(node)"])
        case .epochEntered(let number, let nodes):
            logger.notice("a forced recovery has begun epoch \(number)", metadata: ["nodes": "\(nodes)"])
        case .leftOutOfEpoch(let node, _):
            logger.notice("\(name(of: node)) took no part in the forced recovery", metadata: ["node": "\(node)"])
        case .orphanRemoved(let group, let index):
            logger.error(
                "removing the replica of a queue that the recovered metadata lacks",
                metadata: ["group": "\(group)", "index": "\(index)"])
        // Events that make the node restart are not logged here, because the restart is.
        case .staleIncarnation, .historyAbandoned: break
        case .directoryReplaced(let node, let directoryID) where directoryID.isAwaited:
            logger.warning("the cluster continues without the permanently lost data directory of \(name(of: node))")
        case .directoryReplaced(let node, let directoryID):
            let isEarlierDirectory = shard.topology.dataDirectories(of: node).dropLast().contains {
                $0.directoryID == directoryID
            }
            logger.notice(
                isEarlierDirectory
                    ? "\(name(of: node)) returned with an earlier data directory, which is still needed"
                    : "\(name(of: node)) lost its data directory and is rejoining with a new one",
                metadata: ["store": "\(directoryID)"])
        case .rejoined(let queues, let time):
            logger.notice(
                "node \(shard.node.rawValue) has caught up on all of its \(queues) queues",
                metadata: ["ms": "\(time.nanoseconds / 1_000_000)"])
        case .featureLevelRaised(let level):
            let names = ClusterFeature.allCases.filter { $0.level == level }.map(\.rawValue).joined(separator: ", ")
            if !names.isEmpty { logger.notice("all nodes now support these features: \(names)") }
        case .membersChanged(let group, let index):
            let (leader, term) = shard.leader(of: group)
            let level: Logger.Level = leader == shard.node ? .info : .debug
            guard level >= logger.logLevel else { return }
            var metadata = shard.topology.logMetadata(of: group, in: term)
            metadata["index"] = "\(index)"
            metadata["members"] = "\(shard.workers.withShard(of: group) { $0.progress(of: group)?.members } ?? [])"
            logger.log(level: level, "members changed", metadata: metadata)
        case .replicaCreated(let group): logger.debug("replica created", metadata: ["group": "\(group)"])
        case .replicaRemoved(let group): logger.debug("replica removed", metadata: ["group": "\(group)"])
        case .readFailed(let group, let reason):
            logger.error("cannot read log entries", metadata: ["group": "\(group)", "reason": "\(reason)"])
        case .entryDamaged(let group, let index, let location):
            logger.error(
                "a log entry is damaged on this disk; requesting it from other replicas",
                metadata: [
                    "group": "\(group)", "index": "\(index)", "segment": "\(location?.segment ?? 0)",
                    "offset": "\(location?.offset ?? 0)",
                ])
        case .recordDamaged(let record):
            logger.error(
                "a record is damaged on this disk; rewriting it",
                metadata: [
                    "kind": "\(record.kind)", "group": "\(record.group)", "segment": "\(record.segment)",
                    "offset": "\(record.offset)",
                ])
        case .entryRepaired(let group, let index):
            logger.notice("a log entry was repaired", metadata: ["group": "\(group)", "index": "\(index)"])
        case .segmentWanted: logger.debug("streams need the space of a log segment to compact their files")
        case .snapshotTaken(let group, let index):
            logger.debug("snapshot taken", metadata: ["group": "\(group)", "index": "\(index)"])
        case .snapshotInstalled(let group, let index, let leader):
            logger.info(
                "snapshot installed", metadata: ["group": "\(group)", "index": "\(index)", "from": "\(leader)"])
        case .snapshotRefused(let group, let leader, let reason):
            logger.error(
                "cannot read the snapshot received from the leader",
                metadata: ["group": "\(group)", "from": "\(leader)", "reason": "\(reason)"])
        case .machineReport(let group, let text, let isFault):
            logger.log(level: isFault ? .error : .notice, "\(text)", metadata: ["group": "\(group)"])
        case .snapshotTooLarge(let group):
            logger.error(
                "the queue's state is too large for a snapshot; its log cannot be compacted",
                metadata: ["group": "\(group)", "limit": "\(SnapshotLimits.size)"])
        case .snapshotUnreadable(let group, let reason):
            logger.error(
                "cannot read the snapshot on this disk; the replica waits for a snapshot from the leader",
                metadata: ["group": "\(group)", "reason": "\(reason)"])
        case .violation(let group, let violation):
            logger.critical(
                "a peer violated the Raft protocol; its disk may have lost data",
                metadata: ["group": "\(group)", "violation": "\(violation)"])
        }
    }
}

extension LeadershipSummary.Line {
    /// Logs one line for a batch of leader changes, with the age of the first. `shard` provides the queue's name.
    func log(to logger: Logger, of shard: Shard, at now: Instant) {
        var metadata: Logger.Metadata = queues == 1 ? shard.topology.logMetadata(of: group, in: term) : [:]
        metadata["queues"] = "\(queues)"
        metadata["began_ms_ago"] = .milliseconds(now - began)
        if case .succeeded(let node, let isUp) = reason { metadata["after"] = .predecessor(node, isUp: isUp) }
        if let longestGap { metadata["gap_ms"] = .milliseconds(longestGap) }
        if let medianGap { metadata["gap_median_ms"] = .milliseconds(medianGap) }
        let message: Logger.Message = reason == .steppedDown ? "stepped down" : "became leader"
        logger.info(message, metadata: metadata)
    }
}

extension Logger.MetadataValue {
    fileprivate static func milliseconds(_ time: Interval) -> Self { .string("\(time.nanoseconds / 1_000_000)") }

    fileprivate static func predecessor(_ node: NodeID, isUp: Bool) -> Self {
        .string("\(node), which \(isUp ? "stepped down" : "is lost")")
    }
}

extension Topology {
    /// The node's name for log messages; its number if the metadata has no name for it.
    func name(of node: NodeID) -> String { self.node(node)?.name ?? "node \(node.rawValue)" }

    fileprivate func logMetadata(of group: GroupID, in term: Term) -> Logger.Metadata {
        let queue = self.queue(group: group)
        let name = group == .topology ? "the cluster's metadata" : queue?.name ?? ""
        return ["queue": "\(name)", "vhost": "\(queue?.vhost ?? "")", "group": "\(group)", "term": "\(term)"]
    }
}
