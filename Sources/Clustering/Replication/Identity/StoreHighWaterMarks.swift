package import PeerLink
package import Primitives

/// The highest durable log position reported for each peer's data directory, and the directories that are known to have
/// lost acknowledged writes.
///
/// The frame numbers of a node log never decrease. If a log ends before a frame that an earlier process reported as
/// durable, the directory was rolled back or its disk lost synced writes, so votes and acknowledgements may be lost.
package struct StoreHighWaterMarks {
    private struct DurableMark {
        var incarnation: Incarnation
        /// The highest durable log frame reported by the newest known process.
        var frame: UInt64
        /// The highest durable log frame reported by earlier incarnations.
        var earlier: UInt64 = 0
    }

    private var marks: [StoreID: DurableMark] = [:]
    /// For each data directory that has lost acknowledged writes, the process that was last found to lack them.
    private var rolledBack: [StoreID: Incarnation] = [:]

    /// Whether saved log positions were restored at startup, which implies that rollback detection is enabled.
    package private(set) var isRestored = false

    package init() {}

    /// Restores the peers' log positions that earlier processes of this node saved.
    package mutating func restore(_ stores: [StoreID: ProcessFrame]) {
        isRestored = !stores.isEmpty
        for (store, last) in stores { marks[store] = DurableMark(incarnation: last.incarnation, frame: last.frame) }
    }

    /// The peers' log positions to save for this node's next start.
    package var known: [StoreID: ProcessFrame] {
        marks.mapValues { ProcessFrame(incarnation: $0.incarnation, frame: max($0.frame, $0.earlier)) }
    }

    /// Discards a data directory's earlier log positions, because an operator has accepted its rollback.
    /// - Returns: whether there was anything to discard.
    package mutating func accept(_ identity: PeerIdentity) -> Bool {
        guard let known = marks[identity.store],
            known.incarnation < identity.incarnation || known.earlier > 0 || rolledBack[identity.store] != nil
        else { return false }
        marks[identity.store] = DurableMark(incarnation: identity.incarnation, frame: 0)
        rolledBack[identity.store] = nil
        return true
    }

    /// Records a process's report that its log is durable up to `frame`.
    package mutating func heard(_ identity: PeerIdentity, frame: UInt64) {
        guard var known = marks[identity.store] else {
            marks[identity.store] = DurableMark(incarnation: identity.incarnation, frame: frame)
            return
        }
        guard identity.incarnation >= known.incarnation else { return }
        if identity.incarnation > known.incarnation {
            known = DurableMark(incarnation: identity.incarnation, frame: 0, earlier: max(known.earlier, known.frame))
        }
        known.frame = max(known.frame, frame)
        marks[identity.store] = known
    }

    /// Records that a process lacks writes that were acknowledged from its data directory.
    package mutating func markRolledBack(_ identity: PeerIdentity) { rolledBack[identity.store] = identity.incarnation }

    package func isMarkedRolledBack(_ identity: PeerIdentity) -> Bool {
        rolledBack[identity.store] == identity.incarnation
    }

    /// Returns a data directory's last durable log frame and the process that reported it; nil if there was no report.
    package func highWaterMark(of store: StoreID) -> (incarnation: Incarnation, frame: UInt64)? {
        marks[store].map { ($0.incarnation, $0.frame) }
    }

    /// Whether a process lacks writes that were reported as durable in its data directory.
    /// - Parameter found: the directory's state when the process started; nil if its release does not report it.
    package func hasRolledBack(_ identity: PeerIdentity, found: StoreMark?) -> Bool {
        if isMarkedRolledBack(identity) { return true }
        guard let found, let known = marks[identity.store], known.incarnation <= identity.incarnation else {
            return false
        }
        let before = known.incarnation < identity.incarnation ? max(known.earlier, known.frame) : known.earlier
        return found.frame < before
    }
}

extension Incarnation {
    /// Returns an incarnation above this one, for a node that must restart because its peers know of this one. The
    /// random gap avoids collisions with the node's other data directories, which may return and continue their own
    /// count, or may have been told to overtake the same incarnation.
    package func overtaken(using randomness: inout some RandomNumberGenerator) -> Incarnation {
        Incarnation(min(rawValue, CounterBound.segment) + .random(in: 1_024..<65_536, using: &randomness))
    }
}
