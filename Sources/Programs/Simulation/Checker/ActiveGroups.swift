import LogStore
import Primitives
import Replication

/// Selects the replicas of one shard that the checker examines after a tick, in runs with many idle groups.
///
/// A replica changes only if it has unapplied entries or appears in the tick's output. A periodic pass over all
/// replicas keeps the checks from depending on that.
struct ActiveGroups {
    /// With fewer idle queues, as in all ordinary seeds, the checker examines every replica after every tick.
    static let minimumIdleQueues = 100
    private static let fullPassInterval = 256

    private var groupsWithUnapplied: [GroupID] = []
    private var ticks = 0

    /// Returns the groups to examine, ascending.
    mutating func select(in shard: Shard, after output: ShardOutput) -> [GroupID] {
        let groups =
            ticks.isMultiple(of: ActiveGroups.fullPassInterval) ? shard.groups : groupsTouched(by: output)
        ticks += 1
        groupsWithUnapplied = groups.filter { shard.replicaState(of: $0).map { $0.applied < $0.lastIndex } ?? false }
        return groups
    }

    private func groupsTouched(by output: ShardOutput) -> [GroupID] {
        var groups = Set(groupsWithUnapplied)
        for record in output.records { groups.insert(record.group) }
        for change in output.leaderChanges { groups.insert(change.group) }
        for case .snapshotInstalled(let group, _, _) in output.events { groups.insert(group) }
        for (_, payload) in output.payloads {
            for item in PeerPayloadItem.items(of: payload) { groups.insert(item.group) }
        }
        return groups.sorted()
    }
}
