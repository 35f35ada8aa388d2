#if TEST_HOOKS
    import Primitives
    package import QuorumQueue
#endif

/// The bugs that the simulator can plant in queue leaders, to test that its checks detect them.
package enum QueueHostBug: Sendable {
    /// An auto-delete or expiring queue accepts consumers until the metadata deletes it.
    case endsLeasesUnsealed
    /// A leader proposes the newest machine version although some nodes lack it.
    case ignoresFeatureLevel
    /// An orphaned spool (messages held for an unreachable node-local queue) is removed without storing its messages.
    case dropsOrphanedSpools
    /// During a memory alarm, every queue evicts the same fraction of its deduplication keys, however few it has.
    case cutsAllKeysAlike
    /// A backup's image lacks the messages that left the queue during its hold.
    case omitsMessagesInTransit
}

#if TEST_HOOKS
    extension QueueService {
        /// Activates a bug in the state machine of every existing queue.
        package func plant(_ bug: QueueBug) {
            for queue in queues.values { queue.machine.planted.activeBug = bug }
        }

        package func plant(_ bug: QueueHostBug) { planted.activeBug = bug }
    }
#endif
