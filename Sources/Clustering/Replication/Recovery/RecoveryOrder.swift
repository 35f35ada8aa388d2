package import LogStore
import PeerLink
package import Primitives
import Topology

/// The forced recovery that `warren recover` writes into the log of a stopped node.
package enum RecoveryOrder: Sendable {
    case olderCopy
    /// `startsEpoch` is false while a survivor may run a release without epochs.
    case lost(Set<NodeID>, startsEpoch: Bool)

    /// Returns the records to append. If the metadata needs the recovery, the node then waits for a new epoch.
    package func records(for store: RecoveredStore) -> [LogRecord] {
        guard case .lost(let nodes, let startsEpoch) = self else {
            return store.groups.filter { $0.group == .topology }.map {
                record(ReplicaMetadata(storedIn: $0), in: store)
            }
        }
        return store.groups.compactMap { GroupLosses($0, store: store.storeID, lost: nodes) }.compactMap { losses in
            guard let metadata = losses.metadata else { return nil }
            guard startsEpoch && losses.group == .topology else {
                return .configuration(group: losses.group, metadata.encoded())
            }
            return record(metadata, in: store)
        }
    }

    private func record(_ metadata: ReplicaMetadata, in store: RecoveredStore) -> LogRecord {
        var metadata = metadata
        metadata.awaitsEpoch = true
        // Record this write as a start. Otherwise its log frame could mask the loss of an earlier start.
        if let last = metadata.startHistories?[store.storeID].last, last.incarnation < store.incarnation {
            let found = StartupLogPosition(incarnation: store.previousIncarnation, frame: store.lastFrame)
            metadata.startHistories?.add(
                NodeStart(incarnation: store.incarnation, nonce: 0, found: found), on: store.storeID)
        }
        return .configuration(group: .topology, metadata.encoded())
    }
}
