import HashTreeCollections
package import Primitives

// Replaced data directories, which may rejoin while they are needed.
//
// A node that starts on an empty directory has either lost its data or not mounted it yet; the cluster cannot tell. Its
// queues drop the old directory one by one. Until the last has done so, a majority may depend on that directory.

package struct LogHighWaterMark: Hashable, Sendable {
    package var node: NodeID
    package var directoryID: DirectoryID
    package var incarnation: Incarnation
    /// The last durable frame at the time of the report. It never decreases for one directory.
    package var frame: UInt64

    package init(node: NodeID, directoryID: DirectoryID, incarnation: Incarnation, frame: UInt64) {
        self.node = node
        self.directoryID = directoryID
        self.incarnation = incarnation
        self.frame = frame
    }
}

extension Topology {
    package func isReplaced(_ directoryID: DirectoryID, of node: NodeID) -> Bool {
        let directoryRecords = dataDirectories(of: node)
        return directoryRecords.last?.directoryID != directoryID
            && directoryRecords.contains { $0.directoryID == directoryID }
    }

    /// Whether this data directory was replaced and no queue depends on it any more.
    package func isRetired(_ directoryID: DirectoryID, of node: NodeID) -> Bool {
        isReplaced(directoryID, of: node) && box.state.replaced[directoryID] == nil
    }

    /// The replaced data directories that may rejoin, sorted, each with the queues whose groups may still depend on it.
    /// The queues are in no particular order.
    package var returningDirectories: [(directoryID: DirectoryID, queues: [UInt64])] {
        box.state.replaced.sorted { $0.key < $1.key }.map { (directoryID: $0.key, queues: Array($0.value)) }
    }

    /// Whether a node's replica of a queue is in a data directory that was replaced, and has not been refilled yet.
    package func isReplicaLost(ofQueue id: UInt64, on node: NodeID) -> Bool {
        dataDirectories(of: node).contains { box.state.replaced[$0.directoryID]?.contains(id) ?? false }
    }

    /// Whether a queue still depends on a replaced data directory and can report when it no longer does. A queue
    /// without a majority elsewhere is not counted: it lets the directory rejoin, but must not make callers wait.
    package func hasDependentQueues(_ directoryID: DirectoryID) -> Bool {
        box.state.replaced[directoryID]?.contains { id in
            guard let replicas = box.state.queue(id: id)?.replicas else { return false }
            return replicas.count { !isReplicaLost(ofQueue: id, on: $0.node) } >= majority(of: replicas.count)
        } ?? false
    }

    /// The node to which a data directory belongs or belonged.
    package func owner(of directoryID: DirectoryID) -> NodeID? { box.state.owner(of: directoryID) }
}

extension TopologyState {
    func owner(of directoryID: DirectoryID) -> NodeID? {
        dataDirectories.filter { $0.value.contains { $0.directoryID == directoryID } }.keys.min()
    }

    /// The queues that may depend on a node's current data directory.
    func dependentQueues(on node: NodeID) -> TreeSet<UInt64> {
        var queueIDs: TreeSet<UInt64> = []
        for id in queueKeys.keys {
            if let queue = queue(id: id), !queue.isTransient, queue.replica(on: node) != nil { queueIDs.insert(id) }
        }
        return queueIDs
    }

    /// Records that `new` replaced `old`, and which queues still depend on `old`.
    mutating func recordReplacement(of old: DirectoryID, by new: DirectoryID, at node: NodeID) {
        guard rules.tracksReplacedDirectories else { return }
        replaced[new] = nil
        if new.isAwaited {
            // An operator declared all of the node's data permanently lost.
            for directoryRecord in dataDirectories[node] ?? [] { replaced[directoryRecord.directoryID] = nil }
        } else if !old.isAwaited {
            let queues = dependentQueues(on: node)
            if !queues.isEmpty { replaced[old] = queues }
        }
    }

    mutating func directoryLeft(
        _ directoryID: DirectoryID, _ queues: [UInt64], _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard var dependentQueueIDs = replaced[directoryID] else { return .done }
        for queue in queues { dependentQueueIDs.remove(queue) }
        replaced[directoryID] = dependentQueueIDs.isEmpty ? nil : dependentQueueIDs
        if dependentQueueIDs.isEmpty, let node = owner(of: directoryID) {
            changes.append(.directoryRetired(node, directoryID))
        }
        return .done
    }

    /// Removes a deleted queue's dependencies on replaced data directories.
    mutating func forgetReplacements(of queue: UInt64) {
        for directoryID in replaced.keys {
            replaced[directoryID]?.remove(queue)
            if replaced[directoryID]?.isEmpty ?? false { replaced[directoryID] = nil }
        }
    }

    mutating func recordHighWaterMarks(_ marks: [LogHighWaterMark]) -> TopologyOutcome {
        for mark in marks where dataDirectories[mark.node]?.last?.directoryID == mark.directoryID {
            if let recordedMark = highWaterMarks[mark.node], recordedMark.directoryID == mark.directoryID,
                recordedMark.incarnation > mark.incarnation
            {
                continue
            }
            highWaterMarks[mark.node] = mark
        }
        return .done
    }
}

extension LogHighWaterMark {
    func encode(into writer: inout ByteWriter) {
        writer.write(node.rawValue)
        writer.write(directoryID: directoryID)
        writer.write(incarnation.rawValue)
        writer.write(frame)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            node: NodeID(try reader.read()), directoryID: try reader.readDirectoryID(),
            incarnation: Incarnation(try reader.read()),
            frame: try reader.read())
    }
}
