package import NodeTypes
import Primitives
import Raft
import Topology

struct TracedEntry {
    fileprivate let trace: String
    /// The number of command batches still to be appended, up to and including the one with the traced message.
    fileprivate var batchesAhead: Int
    /// The index of the entry with the traced message; zero until it is appended.
    fileprivate var index = LogIndex.zero
    fileprivate var isCommitted = false
    fileprivate var stored: [NodeID] = []
}

/// Records when the entry of a traced message is appended, stored and committed in a queue that this node leads.
package final class MessageTracer {
    /// The most entries of a queue that are traced at once. Further ones displace the oldest.
    private static let tracedLimit = 64

    private unowned let shard: ShardContext
    package private(set) var journal = TraceJournal()
    /// Traced messages that a candidate holds. They will be in its first entry.
    private var earlyTraces: [(group: GroupID, term: Term, trace: String)] = []

    init(_ shard: ShardContext) { self.shard = shard }

    /// Marks the group's latest commands as holding a traced message. Does nothing unless this node leads the
    /// group, or is about to.
    func trace(_ trace: String, in group: GroupID) {
        guard let replica = shard.replicas[group] else { return }
        guard let leadership = replica.leadership else {
            earlyTraces = earlyTraces.suffix(Self.tracedLimit - 1) + [(group, replica.raft.term, trace)]
            return
        }
        if leadership.tracedEntries.count == Self.tracedLimit { leadership.tracedEntries.removeFirst() }
        leadership.tracedEntries.append(TracedEntry(trace: trace, batchesAhead: leadership.pending.batchCount))
        // If no command is pending, the traced message came from another node and is already in the log.
        guard leadership.pending.isEmpty else { return }
        entryAppended(replica, in: replica.raft.lastIndex, batches: 0)
        recordProgress(replica)
    }

    func becameLeader(_ replica: Replica) {
        for early in earlyTraces where early.group == replica.group && early.term == replica.raft.term {
            replica.leadership?.tracedEntries.append(TracedEntry(trace: early.trace, batchesAhead: 1))
        }
    }

    /// Records that the leader has appended an entry made of the next `batches` command batches.
    func entryAppended(_ replica: Replica, in index: LogIndex, batches: Int) {
        guard let leadership = replica.leadership else { return }
        for position in leadership.tracedEntries.indices where leadership.tracedEntries[position].index == .zero {
            leadership.tracedEntries[position].batchesAhead -= batches
            guard leadership.tracedEntries[position].batchesAhead <= 0 else { continue }
            leadership.tracedEntries[position].index = index
            record(.appended, of: leadership.tracedEntries[position], replica)
        }
    }

    func recordProgress(_ replica: Replica) {
        guard let leadership = replica.leadership, !leadership.tracedEntries.isEmpty else { return }
        let members = [shard.node] + replica.peers
        for position in leadership.tracedEntries.indices where leadership.tracedEntries[position].index > .zero {
            let entry = leadership.tracedEntries[position]
            for member in members where !entry.stored.contains(member) {
                let stored = member == shard.node ? replica.raft.durableIndex : replica.match(of: member)
                guard stored >= entry.index else { continue }
                leadership.tracedEntries[position].stored.append(member)
                record(.stored, of: entry, replica, on: member)
            }
            guard !entry.isCommitted, replica.raft.commit >= entry.index else { continue }
            leadership.tracedEntries[position].isCommitted = true
            record(.committed, of: entry, replica)
        }
        leadership.tracedEntries.removeAll { $0.isCommitted && $0.stored.count >= members.count }
    }

    private func record(_ step: TraceStep, of entry: TracedEntry, _ replica: Replica, on member: NodeID? = nil) {
        guard let queue = shard.topology.queue(group: replica.group) else { return }
        var item = TraceRecord(trace: entry.trace, at: shard.now, step: step, vhost: queue.vhost, queue: queue.name)
        item.index = entry.index
        item.member = member
        journal.note(item)
    }
}
