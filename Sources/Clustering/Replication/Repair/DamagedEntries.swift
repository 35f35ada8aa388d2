package import LogStore
package import Primitives
import Raft

/// The entries of a replica that are damaged on this disk and have to be fetched from other members.
package struct DamagedEntries {
    /// The term of each damaged entry; nil if the entry is missing and known only because a snapshot refers to it.
    private(set) var terms: [LogIndex: Term?] = [:]
    /// Entries that were fetched from other members to replace damaged ones, and are being written.
    private var repairsInFlight: [LogIndex: Term] = [:]
    /// No repair request is sent before this time.
    var nextRequestAt = Instant.zero
    /// The number of repair requests so far, which selects the next member to ask.
    var requestCount = 0
    /// Whether the damaged entries are the only reason that the replica may not lead.
    var blocksLeading = false
    /// Since when this damaged replica has seen a majority of its group reachable, but no leader.
    var leaderlessSince: Instant?

    package init() {}

    package var isEmpty: Bool { terms.isEmpty }

    package mutating func insert(_ index: LogIndex, _ term: Term?) {
        guard terms[index] == nil else { return }
        terms[index] = .some(term)
        nextRequestAt = .zero
    }

    func hasEntry(above base: LogIndex, upTo last: LogIndex) -> Bool {
        terms.keys.contains { $0 > base && $0 <= last }
    }

    func contains(_ index: LogIndex) -> Bool { terms[index] != nil }

    /// Returns up to `count` entries with the lowest indices.
    package func first(_ count: Int) -> [(index: LogIndex, term: Term?)] {
        terms.keys.sorted().prefix(count).map { ($0, terms[$0] ?? nil) }
    }

    /// Returns whether an entry from a peer replaces a damaged or missing one. If so, the caller must write it.
    package mutating func accept(_ entry: Entry) -> Bool {
        guard let term = terms[entry.index], repairsInFlight[entry.index] == nil, (term ?? entry.term) == entry.term
        else {
            return false
        }
        repairsInFlight[entry.index] = entry.term
        return true
    }

    /// Returns whether a newly durable entry replaces a damaged one, and if so marks it as repaired.
    package mutating func arrived(_ location: EntryLocation) -> Bool {
        guard repairsInFlight[location.index] == location.term else { return false }
        repairsInFlight[location.index] = nil
        terms[location.index] = nil
        return true
    }

    package mutating func forget(_ isGone: (LogIndex) -> Bool) {
        for index in terms.keys.sorted() where isGone(index) {
            terms[index] = nil
            repairsInFlight[index] = nil
        }
    }
}

extension Replica {
    /// Whether local damage keeps the state machine from applying the log up to the committed entry `index`.
    func isStuck(before index: LogIndex) -> Bool {
        applied < index && index <= raft.commit && (machine == nil || damaged.contains(applied.next))
    }

    /// Whether the state machine or a follower may still ask for the entry.
    func mayBeRead(_ index: LogIndex) -> Bool { index > locations.base || refersTo(index) }

    func refersTo(_ index: LogIndex) -> Bool {
        machine?.state.liveIndices.contains { $0.contains(index) } ?? false
    }
}
