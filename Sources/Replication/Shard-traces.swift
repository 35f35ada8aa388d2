package import Primitives
import Raft
import Topology

/// An entry with a traced message, on its way to the disks of its queue's members.
struct TracedEntry {
    let trace: String
    /// Batches that wait to become entries, the one with the message and those before it.
    var waiting: Int
    /// Zero until the entry is made.
    var index = LogIndex.zero
    var isCommitted = false
    /// Members that have it.
    var stored: [NodeID] = []
}

// The leader's part of a message's trace.
extension Shard {
    /// Entries of a queue that are followed at the same time; further ones push the oldest out.
    private static let tracedLimit = 64

    /// The last commands that came for the group hold a traced message. Does nothing where this node does not lead it.
    package func trace(_ trace: String, in group: GroupID) {
        guard let replica = replicas[group], let leadership = replica.leadership else { return }
        if leadership.traced.count == Shard.tracedLimit { leadership.traced.removeFirst() }
        leadership.traced.append(TracedEntry(trace: trace, waiting: leadership.pending.batchCount))
        // What came from another node is in the log by now.
        guard leadership.pending.isEmpty else { return }
        noteTraced(replica, in: replica.raft.lastIndex, batches: 0)
        followTraced(replica)
    }

    /// An entry was made of so many batches.
    func noteTraced(_ replica: Replica, in index: LogIndex, batches: Int) {
        guard let leadership = replica.leadership else { return }
        for place in leadership.traced.indices where leadership.traced[place].index == .zero {
            leadership.traced[place].waiting -= batches
            guard leadership.traced[place].waiting <= 0 else { continue }
            leadership.traced[place].index = index
            note(.appended, of: leadership.traced[place], replica)
        }
    }

    /// Looks how far the traced entries have got.
    func followTraced(_ replica: Replica) {
        guard let leadership = replica.leadership, !leadership.traced.isEmpty else { return }
        let members = [node] + replica.peers
        for place in leadership.traced.indices where leadership.traced[place].index > .zero {
            let entry = leadership.traced[place]
            for member in members where !entry.stored.contains(member) {
                let stored = member == node ? replica.raft.durableIndex : replica.match(of: member)
                guard stored >= entry.index else { continue }
                leadership.traced[place].stored.append(member)
                note(.stored, of: entry, replica, on: member)
            }
            guard !entry.isCommitted, replica.raft.commit >= entry.index else { continue }
            leadership.traced[place].isCommitted = true
            note(.committed, of: entry, replica)
        }
        leadership.traced.removeAll { $0.isCommitted && $0.stored.count >= members.count }
    }

    private func note(_ step: TraceStep, of entry: TracedEntry, _ replica: Replica, on member: NodeID? = nil) {
        guard let queue = topology.queue(group: replica.group) else { return }
        var record = TraceRecord(trace: entry.trace, at: now, step: step, vhost: queue.vhost, queue: queue.name)
        record.index = entry.index
        record.member = member
        reports.traces.note(record)
    }
}
