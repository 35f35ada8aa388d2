import Primitives
import Topology

/// The state machine of the metadata group.
///
/// The metadata itself is stored in `Shard.topology`, because the shard reads it before this Raft group exists.
final class HostedMetadata: HostedMachine {
    private unowned let shard: Shard
    private unowned let replica: Replica

    init(_ replica: Replica, in shard: Shard) {
        self.shard = shard
        self.replica = replica
    }

    var state: any GroupState { shard.topology }
    var isUrgent: Bool { true }
    var mayPropose: Bool { replica.isServing }

    /// On a new metadata leader, raises the feature level and registers changed data directories ahead of all waiting
    /// commands. Otherwise a new queue could be placed on a disk that has been replaced.
    func startServing() {
        guard let leadership = replica.leadership else { return }
        let waitingCommands = leadership.pending
        leadership.pending.removeAll()
        shard.directories.checkAllDirectories()
        leadership.pending.append(waitingCommands)
        shard.enqueue(replica)
        shard.metadataProposer.raiseFeatureLevelIfPossible()
        for peer in shard.peerNodes where !shard.isUp(peer) { shard.absences.watch(peer) }
    }

    func apply(_ entry: Entry, now: Instant) { MetadataEffects(shard).apply(entry) }

    func restore(_ state: any GroupState, at index: LogIndex) {
        guard let topology = state as? Topology else { preconditionFailure("not the state of the metadata") }
        MetadataEffects(shard).replace(by: topology, at: index)
    }
}
