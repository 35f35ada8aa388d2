import Primitives
import Raft

// Thrifty replication: a leader sends new entries at once only to enough followers for a quorum. The others get them
// later in batches, which saves most of their syncs and wake-ups. If a commit is slow, they are sent the entries early,
// and the leader picks other followers for the quorum. While commits stay slow because all nodes are busy, all
// followers get entries at once, which then takes fewer messages.
extension Shard {
    /// Returns the followers that are sent the next entry immediately. Deferring large entries would save little.
    func recipients(_ replica: Replica) -> RaftCore.Recipients {
        let isLarge = replica.leadership?.pending.byteCount ?? 0 >= ShardConfiguration.deferredBytesLimit / 2
        guard replica.machine?.isUrgent == false, replica.isServing, !isLarge else { return .all }
        return replica.thrifty.recipients(at: now)
    }

    /// Counts an entry that some followers were not sent yet, and sends all deferred entries at `deferredBytesLimit`.
    func deferAppend(_ replica: Replica, _ entry: Entry) {
        guard replica.hasDeferredAppends else { return }
        if replica.thrifty.deferredSince == nil { scheduleDeferred(of: replica) }
        replica.thrifty.hold(bytes: entry.bytes.count, at: now)
        guard replica.thrifty.heldBytes >= ShardConfiguration.deferredBytesLimit else { return }
        flushDeferred(replica)
        if !isQuorumLate(replica) { replica.thrifty.quorumWasQuick() }
    }

    private func isQuorumLate(_ replica: Replica) -> Bool {
        now - (replica.leadership?.lastProgress ?? now) >= ShardConfiguration.slowQuorumDelay
    }

    func sendDeferredAppends() {
        for group in pendingWork.deferred.take(due: now) {
            guard let replica = replicas[group] else { continue }
            replica.workFlags.hasDeferred = false
            if replica.leadership?.deferredUntil != nil { enqueue(replica) }
            guard let since = replica.thrifty.deferredSince else { continue }
            let isSlow = replica.raft.hasUncommitted && isQuorumLate(replica)
            guard isSlow || now - since >= ShardConfiguration.deferredAppendDelay else {
                scheduleDeferred(of: replica)
                continue
            }
            flushDeferred(replica)
            if isSlow {
                replica.thrifty.quorumWasSlow(at: now, configuration)
            } else {
                replica.thrifty.quorumWasQuick()
            }
        }
    }

    /// Schedules a check of the group's deferred appends and commands. They share a timer to save wake-ups.
    func scheduleDeferred(of replica: Replica) {
        guard !replica.workFlags.hasDeferred else { return }
        replica.workFlags.hasDeferred = true
        pendingWork.deferred.add(replica.group, by: now + ShardConfiguration.slowQuorumDelay)
    }

    func flushDeferred(_ replica: Replica) {
        replica.thrifty.release()
        step(replica) { $0.sendDeferredAppends(into: &$1) }
        invariant(!replica.raft.hasDeferredAppends, "no append stays deferred once its timer has been cleared")
        // Keep the group under the retransmission timer, in case the appends just sent are lost.
        activate(replica)
    }
}
