import Primitives
import Raft

// Of three members, two are a quorum: the third gets new entries a little later and several at once, which spares it
// most syncs and wake-ups. Where the quorum is slow it gets them sooner, and takes the slow one's place. Where that
// happens time after time, as everybody is busy, all get all entries at once, which makes fewer messages.
extension Shard {
    /// Who gets the next entry at once. All get large ones, of which there are few to save.
    func recipients(_ replica: Replica) -> RaftCore.Recipients {
        let isLarge = replica.leadership?.pending.byteCount ?? 0 >= configuration.spareBytesLimit / 2
        guard replica.machine?.isUrgent == false, replica.isServing, !isLarge else { return .all }
        return replica.thrift.recipients(at: now)
    }

    /// Notes a new entry, which followers that the quorum does without do not have yet.
    func noteSpares(_ replica: Replica, _ entry: Entry) {
        guard inPlace(&replica.raft, { $0.hasSpareBacklog }) else { return }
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

    /// Sends what was held back from followers.
    func serveSpares(_ replica: Replica) {
        replica.thrift.release()
        step(replica) { $0.replicateToSpares(into: &$1) }
        // The sweep sends it again should it be lost.
        activate(replica)
    }
}
