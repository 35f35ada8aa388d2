import LogStore
import Logging
import Primitives
import Raft
import Topology

extension ShardEvent {
    /// Writes its line.
    /// - Parameter shard: has told of it, and knows the names.
    func log(to logger: Logger, of shard: Shard) {
        switch self {
        // Queues have a line together, by `LeadershipSummary`.
        case .becameLeader(let group, let term, let before):
            let level: Logger.Level = group == .topology ? .info : .debug
            guard level >= logger.logLevel else { return }
            var metadata = shard.logMetadata(of: group, in: term)
            if let before {
                metadata["after"] = .predecessor(before.node, isUp: before.isUp)
                metadata["gap_ms"] = .milliseconds(before.gap)
            }
            logger.log(level: level, "became leader", metadata: metadata)
        case .steppedDown(let group, let term):
            let level: Logger.Level = group == .topology ? .info : .debug
            logger.log(level: level, "stepped down", metadata: shard.logMetadata(of: group, in: term))
        case .malformedMessage(let node, let reason):
            logger.error("malformed message of a peer", metadata: ["node": "\(node)", "reason": "\(reason)"])
        case .foreignStore(let node, let store):
            logger.error(
                "a peer is on a data directory in whose place another has come; nothing it says counts",
                metadata: ["node": "\(node)", "store": "\(store)"])
        case .awaitsSurvivors(let nodes):
            logger.warning(
                """
                'warren recover' was run here: all nodes that are left have to be heard before anything goes on. Start \
                them, or run it again on all with --lost for those that are lost, too
                """, metadata: ["nodes": "\(nodes)"])
        case .wentBack(let node, let store):
            logger.error(
                "a node lacks what it had acknowledged: its data directory was put back, or its disk has lied",
                metadata: ["node": "\(node)", "store": "\(store)"])
        case .copyVerified: logger.notice("all nodes have confirmed that this copied data directory is up to date")
        case .historiesDiverged(let node):
            logger.error(
                """
                this node and a peer hold different histories, because some node was restored from an older copy \
                while the nodes that knew better were down. They do not replicate to each other; the side without a \
                majority will set its data aside
                """, metadata: ["node": "\(node)"])
        // The restart has its own line.
        case .outrun, .historyAbandoned: break
        case .storeReplaced(let node, let store) where store.isAwaited:
            logger.warning("the cluster goes on without the data directory of node \(node.rawValue), lost for good")
        case .storeReplaced(let node, let store):
            let isBack = shard.topology.stores(of: node).dropLast().contains { $0.store == store }
            logger.notice(
                isBack
                    ? "node \(node.rawValue) is back on an earlier data directory, which is still needed"
                    : "node \(node.rawValue) lost its data directory and rejoins with another",
                metadata: ["store": "\(store)"])
        case .rejoined(let queues, let time):
            logger.notice(
                "node \(shard.node.rawValue) has all of its \(queues) queues again",
                metadata: ["ms": "\(time.nanoseconds / 1_000_000)"])
        case .featureLevelRaised(let level):
            let names = ClusterFeature.allCases.filter { $0.level == level }.map(\.rawValue).joined(separator: ", ")
            logger.notice("all nodes run a release that knows these features: \(names)")
        case .membersChanged(let group, let index):
            let (leader, term) = shard.leader(of: group)
            var metadata = shard.logMetadata(of: group, in: term)
            metadata["index"] = "\(index)"
            metadata["members"] = "\(shard.status(of: group)?.members ?? [])"
            logger.log(level: leader == shard.node ? .info : .debug, "members changed", metadata: metadata)
        case .replicaCreated(let group): logger.debug("replica created", metadata: ["group": "\(group)"])
        case .replicaRemoved(let group): logger.debug("replica removed", metadata: ["group": "\(group)"])
        case .readFailed(let group, let reason):
            logger.error("entries cannot be read", metadata: ["group": "\(group)", "reason": "\(reason)"])
        case .entryDamaged(let group, let index, let place):
            logger.error(
                "an entry is damaged on this disk; other members are asked for it",
                metadata: [
                    "group": "\(group)", "index": "\(index)", "segment": "\(place?.segment ?? 0)",
                    "offset": "\(place?.offset ?? 0)",
                ])
        case .recordDamaged(let record):
            logger.error(
                "a record is damaged on this disk; it is written again",
                metadata: [
                    "kind": "\(record.kind)", "group": "\(record.group)", "segment": "\(record.segment)",
                    "offset": "\(record.offset)",
                ])
        case .entryRepaired(let group, let index):
            logger.notice("an entry was repaired", metadata: ["group": "\(group)", "index": "\(index)"])
        case .snapshotTaken(let group, let index):
            logger.debug("snapshot taken", metadata: ["group": "\(group)", "index": "\(index)"])
        case .snapshotInstalled(let group, let index, let leader):
            logger.info(
                "snapshot installed", metadata: ["group": "\(group)", "index": "\(index)", "from": "\(leader)"])
        case .snapshotRefused(let group, let leader, let reason):
            logger.error(
                "a leader's snapshot cannot be read",
                metadata: ["group": "\(group)", "from": "\(leader)", "reason": "\(reason)"])
        case .snapshotTooLarge(let group):
            logger.error(
                "the queue's state is too large for a snapshot; its log cannot be compacted",
                metadata: ["group": "\(group)", "limit": "\(SnapshotLimits.size)"])
        case .snapshotUnreadable(let group, let reason):
            logger.error(
                "the snapshot on this disk cannot be read; the replica waits for a leader's",
                metadata: ["group": "\(group)", "reason": "\(reason)"])
        case .violation(let group, let violation):
            logger.critical(
                "a peer broke Raft's rules: its disk may have lost data",
                metadata: ["group": "\(group)", "violation": "\(violation)"])
        }
    }
}

extension LeadershipSummary.Line {
    /// Writes it. It comes a little after what it tells of, and says by how much.
    /// - Parameter shard: knows the names.
    func log(to logger: Logger, of shard: Shard, at now: Instant) {
        var metadata: Logger.Metadata = queues == 1 ? shard.logMetadata(of: group, in: term) : [:]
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

extension Shard {
    /// A group as people know it.
    fileprivate func logMetadata(of group: GroupID, in term: Term) -> Logger.Metadata {
        let queue = topology.queue(group: group)
        let name = group == .topology ? "the cluster's metadata" : queue?.name ?? ""
        return ["queue": "\(name)", "vhost": "\(queue?.vhost ?? "")", "group": "\(group)", "term": "\(term)"]
    }
}
