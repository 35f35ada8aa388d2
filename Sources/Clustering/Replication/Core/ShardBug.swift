#if TEST_HOOKS
    import Primitives
    package import Raft
#endif

/// A rule of the shard that the simulator breaks on purpose.
package enum ShardBug: Sendable {
    /// Any data directory of a node is accepted as that node's member of a group.
    case acceptsAnyStore
    /// After the loss of a majority, survivors that have not reported yet count as having empty logs.
    case skipsSurvivorReports
    /// Nodes link without comparing the histories of the data directories.
    case mergesHistories
    /// A former leader with a damaged entry campaigns without waiting for the other replicas.
    case campaignsWhileDamaged
}

#if TEST_HOOKS
    extension Shard {
        /// Activates a bug in every existing replica.
        package func plant(_ bug: RaftBug) {
            for group in groups { replicas[group]?.raft.planted.activeBug = bug }
        }

        /// Activates a bug in the shard itself.
        package func plant(_ bug: ShardBug) {
            planted.activeBug = bug
            guard bug == .skipsSurvivorReports else { return }
            lossRecovery.assumeEmptyLogs()
        }
    }
#endif
