import Primitives
import Replication

/// Copies that were given up, and may be heard still: what they had said waits for the disk, until the record of their
/// removal is there, too.
struct RemovedReplicas {
    private struct Removal {
        var instance: Checker.ReplicaInstance
        var ticket: UInt64
        /// The record is on the disk.
        var ended: Instant?
    }

    /// Of each group the last copy that a data directory gave up.
    private var removals: [Checker.StoredReplica: Removal] = [:]
    /// Those of them whose record is not on the disk yet.
    private var open: [Checker.StoredReplica] = []

    /// - Parameter ticket: of the records of the tick.
    mutating func gaveUp(_ instance: Checker.ReplicaInstance, _ replica: Checker.StoredReplica, ticket: UInt64) {
        removals[replica] = Removal(instance: instance, ticket: ticket)
        open.append(replica)
    }

    /// Whose word it is that leaves a data directory for a group's members; nil for the copy that is there.
    func speaker(_ replica: Checker.StoredReplica, at now: Instant) -> Checker.ReplicaInstance? {
        guard let removal = removals[replica] else { return nil }
        // The disk's answer takes a pass of the loop, and nobody has heard of the next copy that soon.
        return removal.ended.map { now - $0 < .milliseconds(1) } ?? true ? removal.instance : nil
    }

    /// What was handed to a data directory's disk up to `ticket` is there.
    mutating func synced(_ ticket: UInt64, on store: StoreID, at now: Instant) {
        for replica in open where replica.store == store {
            let awaited = removals[replica]?.ticket ?? 0
            let isOfShard = awaited == 0 || ShardLayout.shard(ofTicket: awaited) == ShardLayout.shard(ofTicket: ticket)
            guard isOfShard, awaited <= ticket else { continue }
            removals[replica]?.ended = now
        }
        open.removeAll { removals[$0]?.ended != nil }
    }

    /// Another process starts on the data directory: what the last one had not said yet is never said.
    mutating func restarted(on store: StoreID) {
        removals = removals.filter { $0.key.store != store }
        open.removeAll { $0.store == store }
    }
}
