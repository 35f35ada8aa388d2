import Primitives
import Raft

// Thrifty replication. Followers that the quorum does not need (spares) receive entries later and in batches, which
// saves most of their syncs and wake-ups. If the quorum is slow, a spare is sent the entries early and replaces the
// slow follower. While it stays slow because all nodes are busy, nothing is deferred, which takes fewer messages.
extension Shard {
    /// Returns the followers that are sent the next entry immediately. Deferring large entries would save little.
    func recipients(_ replica: Replica) -> RaftCore.Recipients {
        let isLarge = replica.leadership?.pending.byteCount ?? 0 >= configuration.spareBytesLimit / 2
        guard replica.machine?.isUrgent == false, replica.isServing, !isLarge else { return .all }
        return replica.thrift.recipients(at: now)
    }

    /// Accounts for an entry that the spares were not sent, and sends their backlog at `spareBytesLimit`.
    func noteSpares(_ replica: Replica, _ entry: Entry) {
        guard inPlace(&replica.raft, { $0.hasDeferredAppends }) else { return }
        if replica.thrift.heldSince == nil { awaitSpares(of: replica) }
        replica.thrift.hold(bytes: entry.bytes.count, at: now)
        guard replica.thrift.heldBytes >= configuration.spareBytesLimit else { return }
        serveSpares(replica)
        if !isQuorumLate(replica) { replica.thrift.quorumWasQuick() }
    }

    private func isQuorumLate(_ replica: Replica) -> Bool {
        now - (replica.leadership?.lastProgress ?? now) >= configuration.quorumPatience
    }

    func runSpares() {
        for group in agenda.spares.take(due: now) {
            guard let replica = replicas[group] else { continue }
            replica.listed.isSpared = false
            guard let since = replica.thrift.heldSince else { continue }
            let isSlow = replica.raft.hasUncommitted && isQuorumLate(replica)
            guard isSlow || now - since >= configuration.spareDelay else {
                awaitSpares(of: replica)
                continue
            }
            serveSpares(replica)
            if isSlow { replica.thrift.quorumWasSlow(at: now, configuration) } else { replica.thrift.quorumWasQuick() }
        }
    }

    private func awaitSpares(of replica: Replica) {
        guard !replica.listed.isSpared else { return }
        replica.listed.isSpared = true
        agenda.spares.add(replica.group, by: now + configuration.quorumPatience)
    }

    /// Sends the deferred appends to the spares.
    func serveSpares(_ replica: Replica) {
        replica.thrift.release()
        step(replica) { $0.sendDeferredAppends(into: &$1) }
        // The sweep retransmits the appends if they are lost.
        activate(replica)
    }
}
