#if TEST_HOOKS
    import Primitives
    package import QuorumQueue
#endif

/// A rule of the queues' leaders that the simulator breaks on purpose.
package enum QueueHostBug: Sendable {
    /// An auto-delete or expiring queue accepts consumers until the metadata deletes it.
    case endsLeasesUnsealed
    /// A spool whose writer has died is removed without storing its messages.
    case dropsOrphanedSpools
    /// In a memory alarm, a small queue loses keys like a large one.
    case cutsAllKeysAlike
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
