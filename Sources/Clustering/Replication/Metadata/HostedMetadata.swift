import Primitives
import Topology

/// The state machine of the metadata group.
///
/// The shard holds the state, because it needs it before the group exists.
final class HostedMetadata: HostedMachine {
    private unowned let shard: Shard
    private unowned let replica: Replica

    init(_ replica: Replica, in shard: Shard) {
        self.shard = shard
        self.replica = replica
    }

    var state: any GroupState { shard.topology }
    var isUrgent: Bool { true }

    /// Checks the nodes' data directories before any waiting command, so that new queues are placed on the current
    /// ones.
    func startServing() {
        guard let leadership = replica.leadership else { return }
        let waiting = leadership.pending
        leadership.pending.removeAll()
        shard.stores.checkAllStores()
        leadership.pending.append(waiting)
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
