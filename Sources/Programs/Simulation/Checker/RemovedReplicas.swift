import Primitives
import Replication

/// Tracks removed replicas whose last messages are still waiting for the sync of the removal record.
struct RemovedReplicas {
    private struct Removal {
        var instance: ReplicaInstance
        var ticket: UInt64
        var durableAt: Instant?
    }

    private var removals: [StoredReplica: Removal] = [:]
    private var unsyncedRemovals: [StoredReplica] = []

    /// - Parameter ticket: identifies the batch of log records that contains the removal.
    mutating func noteRemoval(_ instance: ReplicaInstance, _ replica: StoredReplica, ticket: UInt64) {
        removals[replica] = Removal(instance: instance, ticket: ticket)
        unsyncedRemovals.append(replica)
    }

    /// Returns the removed replica to which an outgoing message belongs, or nil if it is the current replica's.
    func sender(_ replica: StoredReplica, at now: Instant) -> ReplicaInstance? {
        guard let removal = removals[replica] else { return nil }
        // The loop needs one pass to handle the sync, and no peer can know the successor that soon.
        return removal.durableAt.map { now - $0 < .milliseconds(1) } ?? true ? removal.instance : nil
    }

    mutating func synced(_ ticket: UInt64, on directoryID: DirectoryID, at now: Instant) {
        for replica in unsyncedRemovals where replica.directoryID == directoryID {
            let removalTicket = removals[replica]?.ticket ?? 0
            let isOfShard =
                removalTicket == 0 || ShardLayout.shard(ofTicket: removalTicket) == ShardLayout.shard(ofTicket: ticket)
            guard isOfShard, removalTicket <= ticket else { continue }
            removals[replica]?.durableAt = now
        }
        unsyncedRemovals.removeAll { removals[$0]?.durableAt != nil }
    }

    /// Forgets a data directory's removals, because the unsent messages died with its process.
    mutating func restarted(on directoryID: DirectoryID) {
        removals = removals.filter { $0.key.directoryID != directoryID }
        unsyncedRemovals.removeAll { $0.directoryID == directoryID }
    }
}
