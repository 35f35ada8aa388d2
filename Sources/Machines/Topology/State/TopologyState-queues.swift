import HashTreeCollections
import Primitives

extension TopologyState {
    mutating func declareQueue(
        _ declaration: QueueDeclaration, at time: WallTime, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let vhost = Bytes(declaration.vhost)
        guard hosts[vhost] != nil else { return .notFound(.virtualHost(declaration.vhost)) }
        guard !declaration.name.isEmpty else { return .invalid("empty queue name") }
        if case .transient(let owner, let incarnation, _) = declaration.placement {
            guard isMember(owner), recordIncarnation(owner, incarnation, &changes) == .done else { return .stale }
        }
        let name = Bytes(declaration.name)
        if let current = hosts[vhost]?.queues[name]?.record {
            if current.exclusiveOwner != declaration.exclusiveOwner {
                return .locked(.queue(declaration.name, vhost: declaration.vhost))
            }
            if let difference = current.difference(from: declaration) { return .inequivalent(difference) }
            return .queue(redeclare(current, as: declaration, &changes), created: false)
        }
        let delayQueueCount = hosts[vhost]?.queues[Bytes(QueueRecord.delayQueueName)] == nil ? 0 : 1
        if let queueLimit = hosts[vhost]?.limits.maximum(.queues), !declaration.isDelayQueue,
            Int64((hosts[vhost]?.queues.count ?? 0) - delayQueueCount) >= queueLimit
        {
            return .invalid(
                "cannot declare queue '\(declaration.name)': queue limit in vhost '\(declaration.vhost)' "
                    + "(\(queueLimit)) is reached")
        }
        guard let placement = declaration.placement.filter({ isMember($0) }), hasDataDirectory(for: placement) else {
            return .stale
        }
        var declaration = declaration
        declaration.placement = placement
        return .queue(create(declaration, at: time, &changes), created: true)
    }

    /// Creates a queue. The name must not be in use.
    mutating func create(
        _ declaration: QueueDeclaration, at time: WallTime, _ changes: inout [TopologyChange]
    ) -> QueueRecord {
        // The queue's ID is the entry's index. If that number is taken, because this entry or an earlier one assigned
        // several IDs, the next free number is used.
        lastID = max(lastApplied.rawValue, lastID + 1)
        var record = QueueRecord(id: lastID, declaration: declaration, createdAt: time)
        record.followsTypeRules = rules.hasQueueTypes
        if let key = hosts[Bytes(record.vhost)]?.add(record) { indexQueue(record, as: key) }
        changes.append(.queueCreated(record))
        return record
    }

    /// A new queue needs at least one member whose data directory is not a placeholder.
    private func hasDataDirectory(for placement: QueuePlacement) -> Bool {
        guard case .quorum(let members, _) = placement, rules.tracksReplacedDirectories else {
            return true
        }
        return !members.allSatisfy { dataDirectories[$0]?.last?.directoryID.isAwaited ?? false }
    }

    mutating func deleteQueue(
        vhost: String, name: String, expected: UInt64?, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let host = Bytes(vhost)
        guard hosts[host] != nil else { return .notFound(.virtualHost(vhost)) }
        guard let record = hosts[host]?.queues[Bytes(name)]?.record else { return .done }
        if let expected, expected != record.id { return .done }
        remove(record, &changes)
        return .done
    }

    mutating func connectionClosed(_ owner: ConnectionOwner, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        removeQueues(exclusives[owner, default: []], &changes)
        return .done
    }

    mutating func registerNode(_ record: NodeRecord, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        if let current = dataDirectories[record.id]?.last, current.directoryID != record.directoryID {
            return .invalid(
                current.isGone
                    ? "node \(record.id) was removed from the cluster"
                    : "node \(record.id) is already a member with data directory \(current.directoryID), "
                        + "not \(record.directoryID)"
            )
        }
        guard nodes[record.id] != record else { return .done }
        nodes[record.id] = record
        if dataDirectories[record.id] == nil {
            dataDirectories[record.id] = [DirectoryRecord(directoryID: record.directoryID, since: 0)]
        }
        changes.append(.nodeRegistered(record))
        return .done
    }

    /// Replaces a lost data directory with an empty one, or the empty one with the original that has returned. If the
    /// node is not registered yet, `old` is recorded as its first directory.
    mutating func replaceDirectory(
        of node: NodeID, _ old: DirectoryID, by new: DirectoryID, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let directoryRecords = dataDirectories[node] ?? [DirectoryRecord(directoryID: old, since: 0)]
        guard let current = directoryRecords.last?.directoryID, current != new else { return .done }
        guard current != .gone else { return .stale }
        guard
            replaced[new] != nil || !directoryRecords.contains(where: { $0.directoryID == new })
                || mayRejoin(new, directoryRecords)
        else {
            return .invalid("data directory \(new) of node \(node) was replaced by \(current)")
        }
        if rules.tracksReplacedDirectories, let owner = owner(of: new), owner != node {
            return .invalid("data directory \(new) belongs to node \(owner), not to node \(node)")
        }
        guard current == old else { return .stale }
        lastID = max(lastApplied.rawValue, lastID + 1)
        dataDirectories[node] = directoryRecords + [DirectoryRecord(directoryID: new, since: lastID)]
        nodes[node]?.directoryID = new
        recordReplacement(of: old, by: new, at: node)
        changes.append(.directoryReplaced(node, by: new))
        return .done
    }

    /// Whether a directory that no queue needs may rejoin. This happens only while the metadata group depends on it,
    /// when its node has no other directory to use. A directory declared permanently lost never rejoins.
    private func mayRejoin(_ directoryID: DirectoryID, _ directoryRecords: [DirectoryRecord]) -> Bool {
        guard rules.tracksReplacedDirectories,
            let last = directoryRecords.lastIndex(where: { $0.directoryID == directoryID })
        else { return false }
        return !directoryRecords[last...].contains { $0.isGone || $0.directoryID.isAwaited }
    }

    /// Records a node's current `incarnation`; `stale` if a newer one is known.
    mutating func recordIncarnation(
        _ node: NodeID, _ incarnation: Incarnation, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        if let newest = incarnations[node], incarnation <= newest { return incarnation == newest ? .done : .stale }
        incarnations[node] = incarnation
        changes.append(.nodeIncarnation(node, incarnation))
        removeTransientQueues(of: node, &changes)
        return .done
    }

    /// Deletes the node's transient queues. If the node is in fact alive, it can still declare new ones.
    mutating func nodeLost(
        _ node: NodeID, _ incarnation: Incarnation, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard recordIncarnation(node, incarnation, &changes) == .done else { return .stale }
        removeTransientQueues(of: node, &changes)
        return .done
    }

    // MARK: The index of queues

    mutating func indexQueue(_ record: QueueRecord, as key: QueueKey) {
        invariant(record.id <= lastID && queueKeys[record.id] == nil, "a queue's ID is assigned, and not in use")
        queueKeys[record.id] = key
        if case .transient(let owner, _, _) = record.placement { transients[owner, default: []].insert(record.id) }
        if let owner = record.exclusiveOwner { exclusives[owner, default: []].insert(record.id) }
        placements.insert(record)
        if !record.isTransient { preferredLeaders[record.preferredLeader, default: 0] += 1 }
    }

    mutating func forget(_ record: QueueRecord) {
        queueKeys[record.id] = nil
        placements.remove(record)
        forgetReplacements(of: record.id)
        if case .transient(let owner, _, _) = record.placement {
            spools.removeAll(of: record.group)
            transients[owner]?.remove(record.id)
            if transients[owner]?.isEmpty == true { transients[owner] = nil }
        } else {
            preferredLeaders[record.preferredLeader, default: 0] -= 1
        }
        if let owner = record.exclusiveOwner {
            exclusives[owner]?.remove(record.id)
            if exclusives[owner]?.isEmpty == true { exclusives[owner] = nil }
        }
    }

    private mutating func remove(_ record: QueueRecord, _ changes: inout [TopologyChange]) {
        guard hosts[Bytes(record.vhost)]?.removeQueue(Bytes(record.name), &changes) != nil else { return }
        forget(record)
    }

    /// Deletes a node's transient queues, and orphans the spools (hinted handoff) that it wrote for other nodes.
    mutating func removeTransientQueues(of node: NodeID, _ changes: inout [TopologyChange]) {
        for id in spools.pending(of: node) { _ = spools.end(id, isDelivered: false, &changes) }
        removeQueues(transients[node, default: []], &changes)
    }

    private mutating func removeQueues(_ ids: TreeSet<UInt64>, _ changes: inout [TopologyChange]) {
        for id in ids.sorted() {
            if let record = queue(id: id) { remove(record, &changes) }
        }
    }
}

extension QueueDeclaration {
    fileprivate var exclusiveOwner: ConnectionOwner? {
        guard case .transient(let node, let incarnation, let connection?) = placement else { return nil }
        return ConnectionOwner(node: node, incarnation: incarnation, connection: connection)
    }
}
