package import PeerLink
package import Primitives

/// The highest durable log position reported for each peer's data directory, and the directories that are known to have
/// lost acknowledged writes.
///
/// A node's log position (the number of its last write batch) never decreases. If a node restarts below a position that
/// it reported as synced, its disk was rolled back or dropped writes. It may have lost votes and acknowledged entries.
package struct DirectoryHighWaterMarks {
    private struct DurableMark {
        var incarnation: Incarnation
        /// The highest log position that the peer has reported as synced since its latest start.
        var frame: UInt64
        /// The highest log position that the peer reported as synced before its latest start.
        var earlierFrame: UInt64 = 0
    }

    private var marks: [DirectoryID: DurableMark] = [:]
    /// For each data directory that has lost acknowledged writes, the run of its node in which that was last noticed.
    private var rolledBack: [DirectoryID: Incarnation] = [:]

    /// Whether peers' log positions were loaded at startup. They are saved only if rollback detection is enabled.
    package private(set) var isRestored = false

    package init() {}

    package mutating func restore(_ saved: [DirectoryID: ProcessLogPosition]) {
        isRestored = !saved.isEmpty
        for (directoryID, last) in saved {
            marks[directoryID] = DurableMark(incarnation: last.incarnation, frame: last.frame)
        }
    }

    /// The peers' log positions to save for this node's next start.
    package var known: [DirectoryID: ProcessLogPosition] {
        marks.mapValues { ProcessLogPosition(incarnation: $0.incarnation, frame: max($0.frame, $0.earlierFrame)) }
    }

    /// Forgets the log positions that earlier processes on this data directory have reported.
    package mutating func accept(_ identity: PeerIdentity) {
        guard let known = marks[identity.directoryID], known.incarnation <= identity.incarnation else { return }
        let frame = known.incarnation == identity.incarnation ? known.frame : 0
        marks[identity.directoryID] = DurableMark(incarnation: identity.incarnation, frame: frame)
        rolledBack[identity.directoryID] = nil
    }

    /// Records a process's report that its log is durable up to `frame`.
    package mutating func heard(_ identity: PeerIdentity, frame: UInt64) {
        guard var known = marks[identity.directoryID] else {
            marks[identity.directoryID] = DurableMark(incarnation: identity.incarnation, frame: frame)
            return
        }
        guard identity.incarnation >= known.incarnation else { return }
        if identity.incarnation > known.incarnation {
            known = DurableMark(
                incarnation: identity.incarnation, frame: 0, earlierFrame: max(known.earlierFrame, known.frame))
        }
        known.frame = max(known.frame, frame)
        marks[identity.directoryID] = known
    }

    package mutating func markRolledBack(_ identity: PeerIdentity) {
        rolledBack[identity.directoryID] = identity.incarnation
    }

    package func isMarkedRolledBack(_ identity: PeerIdentity) -> Bool {
        rolledBack[identity.directoryID] == identity.incarnation
    }

    /// Returns how far a peer's log was synced, and which run of the peer reported that; nil if there was no report.
    package func highWaterMark(of directoryID: DirectoryID) -> (incarnation: Incarnation, frame: UInt64)? {
        marks[directoryID].map { ($0.incarnation, $0.frame) }
    }

    /// Whether a process lacks writes that were reported as durable in its data directory.
    /// - Parameter positionAtStartup: where the log ended at startup; nil during a forced recovery.
    package func hasRolledBack(_ identity: PeerIdentity, positionAtStartup: StartupLogPosition?) -> Bool {
        if isMarkedRolledBack(identity) { return true }
        guard let positionAtStartup, let known = marks[identity.directoryID], known.incarnation <= identity.incarnation
        else {
            return false
        }
        let syncedFrame =
            known.incarnation < identity.incarnation ? max(known.earlierFrame, known.frame) : known.earlierFrame
        return positionAtStartup.frame < syncedFrame
    }
}

extension Incarnation {
    /// Returns a start counter above `self`, for a node that must restart because its peers have already seen `self`.
    /// The increase is random, because the node may later run on another of its disks. That disk continues its own
    /// count, or may also have been told to exceed `self`, and must not arrive at the same number.
    package func randomSuccessor(using randomness: inout some RandomNumberGenerator) -> Incarnation {
        Incarnation(min(rawValue, CounterBound.segment) + .random(in: 1_024..<65_536, using: &randomness))
    }
}
