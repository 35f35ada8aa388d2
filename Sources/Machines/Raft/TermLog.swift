package import Primitives

/// The term of each index in a group's log, without the entry data.
package struct TermLog: Sendable {
    /// The first index of each term in the log, from `baseIndex + 1` on. Indices and terms ascend strictly.
    private var runs: [TermRun]
    /// The index of the last entry; the snapshot index if the log is empty.
    package private(set) var lastIndex: LogIndex
    /// The last index that the snapshot covers; entries begin after it. Only grows.
    package private(set) var baseIndex: LogIndex
    package private(set) var baseTerm: Term

    /// - Precondition: the restored terms ascend, begin right after the snapshot and lie within the log.
    package init(_ restored: RestoredLog) {
        baseIndex = restored.snapshotIndex
        baseTerm = restored.snapshotTerm
        lastIndex = restored.lastIndex
        runs = []
        precondition(lastIndex >= baseIndex)
        precondition(restored.termRuns.isEmpty == (lastIndex == baseIndex))
        var previous = TermRun(first: baseIndex, term: baseTerm)
        for run in restored.termRuns {
            precondition(run.first <= lastIndex && run.term >= previous.term)
            precondition(runs.isEmpty ? run.first == baseIndex.next : run.first > previous.first)
            if runs.last?.term != run.term { runs.append(run) }
            previous = run
        }
        precondition(restored.hardState.term >= lastTerm, "an entry of a term that the hard state has not seen")
    }

    package var lastTerm: Term { runs.last?.term ?? baseTerm }

    /// The term of the entry at `index`; nil beyond the log and below the snapshot.
    package func term(at index: LogIndex) -> Term? {
        guard index >= baseIndex && index <= lastIndex else { return nil }
        if index == baseIndex { return baseTerm }
        return runs[run(of: index)].term
    }

    /// The index of the last entry that has the same term as the entry at `index`.
    /// - Precondition: `index` is an entry of the log.
    package func endOfTerm(at index: LogIndex) -> LogIndex {
        let position = run(of: index)
        return position + 1 < runs.count ? runs[position + 1].first - 1 : lastIndex
    }

    /// The last index at or below `index` whose term is not above `term`: where two logs may agree (etcd's
    /// findConflictByTerm). Nil when that is below the snapshot, where terms are no longer known.
    package func lastIndex(atMost index: LogIndex, termAtMost term: Term) -> LogIndex? {
        let index = min(index, lastIndex)
        if index > baseIndex {
            var position = run(of: index)
            if runs[position].term <= term { return index }
            while position > 0 {
                position -= 1
                if runs[position].term <= term { return runs[position + 1].first - 1 }
            }
        }
        return index >= baseIndex && baseTerm <= term ? baseIndex : nil
    }

    /// - Precondition: `term` is at least the term of the log's last entry.
    package mutating func append(count: UInt64, term: Term) {
        precondition(term >= lastTerm && term > .zero)
        guard count > 0 else { return }
        if runs.last?.term != term { runs.append(TermRun(first: lastIndex.next, term: term)) }
        lastIndex = lastIndex + count
    }

    /// Drops the entries from `index` on.
    /// - Precondition: `index` is an entry of the log.
    package mutating func truncate(from index: LogIndex) {
        precondition(index > baseIndex && index <= lastIndex)
        while let run = runs.last, run.first >= index { runs.removeLast() }
        lastIndex = index - 1
    }

    /// Forgets the terms of the entries up to `index`, which a snapshot covers from now on.
    /// - Precondition: `index` is an entry of the log.
    package mutating func compact(through index: LogIndex) {
        precondition(index > baseIndex && index <= lastIndex)
        let position = run(of: index)
        baseTerm = runs[position].term
        let end = endOfTerm(at: index)
        runs.removeFirst(end == index ? position + 1 : position)
        if end > index { runs[0].first = index.next }
        baseIndex = index
    }

    /// Replaces all entries by a snapshot whose last entry has this `index` and `term`.
    /// - Precondition: `index` is above the previous snapshot's index, and `term` is at least that snapshot's term.
    package mutating func restart(after index: LogIndex, term: Term) {
        precondition(index > baseIndex && term >= baseTerm)
        runs.removeAll(keepingCapacity: true)
        baseIndex = index
        baseTerm = term
        lastIndex = index
    }

    /// Finds the element of `runs` for the term of the entry at `index`, which must exist. It is usually the last.
    private func run(of index: LogIndex) -> Int {
        let last = runs.count - 1
        return runs[last].first <= index ? last : max(runs.partitioningIndex { $0.first > index } - 1, 0)
    }
}
