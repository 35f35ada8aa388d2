import Primitives
import Replication

/// Tracks removed replicas whose last messages are still waiting for the sync of the removal record.
struct RemovedReplicas {
    private struct Removal {
        var instance: RaftChecker.ReplicaInstance
        var ticket: UInt64
        /// When the removal record became durable.
        var ended: Instant?
    }

    /// The last removed replica of each group in each data directory.
    private var removals: [RaftChecker.StoredReplica: Removal] = [:]
    /// The replicas whose removal record is not durable yet.
    private var open: [RaftChecker.StoredReplica] = []

    /// - Parameter ticket: identifies the batch of log records that contains the removal.
    mutating func noteRemoval(
        _ instance: RaftChecker.ReplicaInstance, _ replica: RaftChecker.StoredReplica, ticket: UInt64
    ) {
        removals[replica] = Removal(instance: instance, ticket: ticket)
        open.append(replica)
    }

    /// Returns the removed replica to which an outgoing message belongs, or nil if it is the current replica's.
    func sender(_ replica: RaftChecker.StoredReplica, at now: Instant) -> RaftChecker.ReplicaInstance? {
        guard let removal = removals[replica] else { return nil }
        // The loop needs one pass to handle the sync, and no peer can know the successor that soon.
        return removal.ended.map { now - $0 < .milliseconds(1) } ?? true ? removal.instance : nil
    }

    mutating func synced(_ ticket: UInt64, on store: StoreID, at now: Instant) {
        for replica in open where replica.store == store {
            let awaited = removals[replica]?.ticket ?? 0
            let isOfShard = awaited == 0 || ShardLayout.shard(ofTicket: awaited) == ShardLayout.shard(ofTicket: ticket)
            guard isOfShard, awaited <= ticket else { continue }
            removals[replica]?.ended = now
        }
        open.removeAll { removals[$0]?.ended != nil }
    }

    /// Forgets a data directory's removals, because the unsent messages died with its process.
    mutating func restarted(on store: StoreID) {
        removals = removals.filter { $0.key.store != store }
        open.removeAll { $0.store == store }
    }
}
