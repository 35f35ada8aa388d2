import Primitives
import Raft

/// A read of a group's state that waits until a quorum has confirmed the leader and the state has caught up.
struct LinearizableRead {
    enum Purpose {
        /// The machine answers it.
        case machine
        /// A node asks how far the metadata is.
        case metadata(NodeID, question: UInt64)
    }

    let id: UInt64
    let purpose: Purpose
    /// The last entry that preceded the read, committed or not. The answer has to reflect it.
    let floor: LogIndex
    /// The entry that has to be applied first; nil until the quorum has answered.
    var index: LogIndex?
}

// Linearizable reads by Raft's read index.
extension Shard {
    func beginRead(_ id: UInt64, of replica: Replica, for purpose: LinearizableRead.Purpose) {
        let last = replica.raft.lastIndex
        replica.reads.append(LinearizableRead(id: id, purpose: purpose, floor: replica.hasPending ? last.next : last))
        askFollowers(replica, id)
    }

    /// Asks the followers whether this node leads the group; `readIndexAnswered` receives the answer.
    func askFollowers(_ replica: Replica, _ context: UInt64) {
        if !replica.raft.hasUncommitted && !replica.raft.hasPendingReads { replica.leadership?.lastProgress = now }
        step(replica) { $0.readIndex(context: context, into: &$1) }
        activate(replica)
        enqueue(replica)
    }

    func readIndexAnswered(_ replica: Replica, readable: [(context: UInt64, index: LogIndex)], failed: [UInt64]) {
        for (id, index) in readable {
            if let place = replica.placeOfRead(id) {
                replica.reads[place].index = max(index, replica.reads[place].floor)
            }
            replica.machine?.readIndexAnswered(id, index: index)
        }
        if !failed.isEmpty {
            let ids = Set(failed)
            replica.reads.removeAll { ids.contains($0.id) }
            for id in failed { replica.machine?.readIndexAnswered(id, index: nil) }
        }
        if !readable.isEmpty { enqueue(replica) }
    }

    /// Answers the reads whose index is applied.
    func answerReads(_ replica: Replica) {
        guard !replica.reads.isEmpty else { return }
        replica.reads.removeAll { read in
            guard let index = read.index, index <= replica.applied else { return false }
            guard case .metadata(let asker, let question) = read.purpose else {
                return replica.machine?.answerRead(read.id) ?? false
            }
            tellMetadata(to: asker, question: question)
            return true
        }
    }
}

extension Replica {
    fileprivate func placeOfRead(_ id: UInt64) -> Int? {
        let place = reads.firstPlace { $0.id >= id }
        return place < reads.count && reads[place].id == id ? place : nil
    }
}
