package import LogStore
import Primitives
import Raft

extension RestoredLog {
    /// Builds the Raft core's initial state from the recovered entries, which all count as durable. If entries were
    /// lost up to a known index, `ReplicaLifecycle` decides whether the replica may vote.
    init(_ recovered: RecoveredGroup) {
        let entries = recovered.usableEntries
        var runs: [TermRun] = []
        for entry in entries where runs.last?.term != entry.term {
            runs.append(TermRun(first: entry.index, term: entry.term))
        }
        // A term is persisted before its entries. If it is missing, records were lost, possibly including a vote.
        let lastTerm = entries.last?.term ?? recovered.snapshot?.term ?? .zero
        let isIntact = entries.count == recovered.entries.count && lastTerm <= recovered.term
        self.init(
            hardState: HardState(
                term: max(recovered.term, lastTerm), vote: lastTerm <= recovered.term ? recovered.vote : nil),
            termRuns: runs, lastIndex: entries.last?.index ?? recovered.snapshot?.index ?? .zero,
            snapshotIndex: recovered.snapshot?.index ?? .zero, snapshotTerm: recovered.snapshot?.term ?? .zero,
            mayVote: (recovered.mayVote || recovered.lostThrough > .zero) && isIntact,
            mayLead: recovered.mayLead && isIntact)
        mayHaveCampaigned = true
    }
}

extension RecoveredGroup {
    /// Whether the replica may vote again once a leader has resent and committed the entries that its disk lost. A
    /// decreasing term in the recovered log does not prevent that.
    var mayVoteAfterCatchUp: Bool {
        (mayVote || lostThrough > .zero) && (usableEntries.last?.term ?? snapshot?.term ?? .zero) <= term
    }

    /// The entries before the first sign of lost records: a gap after the snapshot, or a decreasing term.
    package var usableEntries: [EntryLocation] {
        guard entries.first?.index == (snapshot?.index ?? .zero).next else { return [] }
        var last = snapshot?.term ?? .zero
        let termDecrease = entries.firstIndex { entry in
            defer { last = entry.term }
            return entry.term < last
        }
        return termDecrease.map { Array(entries[..<$0]) } ?? entries
    }
}
