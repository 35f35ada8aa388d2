package import LogStore
import PeerLink
package import Primitives
import Topology

/// The forced recovery that `warren recover` writes into the log of a stopped node.
package enum ForcedRecovery: Sendable {
    case olderCopy
    case lost(Set<NodeID>)

    /// Returns the records to append. If the metadata needs the recovery, the node then waits for a new epoch.
    package func records(for recovered: RecoveredDirectory) -> [LogRecord] {
        guard case .lost(let nodes) = self else {
            return recovered.groups.filter { $0.group == .topology }.map {
                record(ReplicaMetadata(storedIn: $0), in: recovered)
            }
        }
        return recovered.groups.compactMap { GroupLosses($0, directoryID: recovered.directoryID, lost: nodes) }
            .compactMap { losses in
                guard let metadata = losses.metadata else { return nil }
                guard losses.group == .topology else {
                    return .configuration(group: losses.group, metadata.encoded())
                }
                return record(metadata, in: recovered)
            }
    }

    private func record(_ metadata: ReplicaMetadata, in recovered: RecoveredDirectory) -> LogRecord {
        var metadata = metadata
        metadata.awaitsEpoch = true
        // Record this write as a start. Otherwise its log frame could mask the loss of an earlier start.
        if let last = metadata.startHistories?[recovered.directoryID].last, last.incarnation < recovered.incarnation {
            let positionAtStartup = StartupLogPosition(
                incarnation: recovered.previousIncarnation, frame: recovered.lastFrame)
            metadata.startHistories?.add(
                NodeStart(incarnation: recovered.incarnation, nonce: 0, positionAtStartup: positionAtStartup),
                on: recovered.directoryID)
        }
        return .configuration(group: .topology, metadata.encoded())
    }
}
