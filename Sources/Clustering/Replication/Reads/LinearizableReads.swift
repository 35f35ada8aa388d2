import Primitives
import Raft

protocol LinearizableReadsHost: ShardContext {
    var metadataQueries: MetadataQueries { get }

    func step(_ replica: Replica, _ body: (inout RaftCore, inout RaftReady) -> Void)
}

/// A read of a group's state that waits until a quorum has confirmed the leader and the state has caught up.
struct LinearizableRead {
    enum Purpose {
        case machine
        /// A node asks the metadata leader for its applied index, to find out whether its own copy is up to date.
        case metadata(NodeID, requestID: UInt64)
    }

    let id: UInt64
    let purpose: Purpose
    /// The last entry that preceded the read, committed or not. The answer has to reflect it.
    let minimumIndex: LogIndex
    /// The index that must be applied before the read is answered; nil until a quorum has confirmed the leader.
    var index: LogIndex?
}

/// The unanswered reads of a replica. A read that a quorum has confirmed stays valid if the leadership ends.
struct WaitingReads {
    /// The waiting reads, ascending by ID.
    fileprivate var waiting: [LinearizableRead] = []

    var isEmpty: Bool { waiting.isEmpty }

    /// Whether the newest read must reflect an entry that follows `index`.
    func awaitsEntry(after index: LogIndex) -> Bool { waiting.last.map { $0.minimumIndex > index } ?? false }

    fileprivate func position(of id: UInt64) -> Int? {
        let position = waiting.partitioningIndex { $0.id >= id }
        return position < waiting.count && waiting[position].id == id ? position : nil
    }
}

/// Serves linearizable reads with Raft's read index.
final class LinearizableReads {
    private unowned let shard: any LinearizableReadsHost

    init(_ shard: any LinearizableReadsHost) { self.shard = shard }

    func begin(_ id: UInt64, of replica: Replica, for purpose: LinearizableRead.Purpose) {
        invariant(replica.reads.waiting.last.map { $0.id < id } ?? true, "reads begin in the order of their IDs")
        let last = replica.raft.lastIndex
        replica.reads.waiting.append(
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
            if let position = replica.reads.position(of: id) {
                replica.reads.waiting[position].index = max(index, replica.reads.waiting[position].minimumIndex)
            }
            replica.machine?.readIndexAnswered(id, index: index)
        }
        if !failed.isEmpty {
            let ids = Set(failed)
            replica.reads.waiting.removeAll { ids.contains($0.id) }
            for id in failed { replica.machine?.readIndexAnswered(id, index: nil) }
        }
        if !readable.isEmpty { shard.enqueue(replica) }
    }

    func answerApplied(_ replica: Replica) {
        guard !replica.reads.waiting.isEmpty else { return }
        replica.reads.waiting.removeAll { read in
            guard let index = read.index, index <= replica.applied else { return false }
            guard case .metadata(let requester, let requestID) = read.purpose else {
                return replica.machine?.answerRead(read.id) ?? false
            }
            shard.metadataQueries.leaderConfirmed(for: requester, requestID: requestID)
            return true
        }
    }
}
