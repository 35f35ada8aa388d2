import Primitives
import Raft

/// Serves linearizable reads with Raft's read index.
final class LinearizableReads {
    private unowned let shard: Shard

    init(_ shard: Shard) { self.shard = shard }

    func begin(_ id: UInt64, of replica: Replica, for purpose: LinearizableRead.Purpose) {
        let last = replica.raft.lastIndex
        replica.reads.append(
            LinearizableRead(id: id, purpose: purpose, minimumIndex: replica.hasPending ? last.next : last))
        confirmLeadership(replica, id)
    }

    /// Asks the followers whether this node leads the group; `readIndexAnswered` receives the answer.
    private func confirmLeadership(_ replica: Replica, _ context: UInt64) {
        if !replica.raft.hasUncommitted && !replica.raft.hasPendingReads {
            replica.leadership?.lastProgress = shard.now
        }
        shard.step(replica) { $0.readIndex(context: context, into: &$1) }
        shard.activate(replica)
        shard.enqueue(replica)
    }

    func readIndexAnswered(_ replica: Replica, readable: [(context: UInt64, index: LogIndex)], failed: [UInt64]) {
        for (id, index) in readable {
            invariant(index <= replica.raft.commit, "a read index is committed")
            replica.reads.confirm(id, at: index)
            replica.machine?.readIndexAnswered(id, index: index)
        }
        if !failed.isEmpty {
            let ids = Set(failed)
            replica.reads.remove { ids.contains($0.id) }
            for id in failed { replica.machine?.readIndexAnswered(id, index: nil) }
        }
        if !readable.isEmpty { shard.enqueue(replica) }
    }

    func answerApplied(_ replica: Replica) {
        guard !replica.reads.isEmpty else { return }
        replica.reads.remove { read in
            guard let index = read.index, index <= replica.applied else { return false }
            guard case .metadata(let requester, let requestID) = read.purpose else {
                return replica.machine?.answerRead(read.id) ?? false
            }
            shard.metadataQueries.leaderConfirmed(for: requester, requestID: requestID)
            return true
        }
    }
}
