package import PeerLink
package import Primitives

/// How far the logs in other nodes' data directories had come, as this process has heard, and which of them have lost
/// what they had acknowledged.
///
/// Frames of a node log are numbered, and the number never falls. A directory whose log ends before what an earlier
/// process on it called durable was put back to an older copy, or its disk has lied: what it promised is forgotten.
package struct StoreMemory {
    private struct Reach {
        var incarnation: Incarnation
        /// By that process.
        var frame: UInt64
        /// By those before it.
        var earlier: UInt64 = 0
    }

    private var reaches: [StoreID: Reach] = [:]
    /// The newest process that was seen on a directory that has forgotten something.
    private var forgetful: [StoreID: Incarnation] = [:]

    /// Earlier starts of this node have left word: its cluster looks after data directories.
    package private(set) var isRemembering = false

    package init() {}

    /// Takes over what earlier starts of this node had heard.
    package mutating func remember(_ stores: [StoreID: ProcessFrame]) {
        isRemembering = !stores.isEmpty
        for (store, last) in stores { reaches[store] = Reach(incarnation: last.incarnation, frame: last.frame) }
    }

    /// What the next start should know.
    package var known: [StoreID: ProcessFrame] {
        reaches.mapValues { ProcessFrame(incarnation: $0.incarnation, frame: max($0.frame, $0.earlier)) }
    }

    /// An operator has accepted a data directory as the process found it: what was on it before counts no more.
    /// - Returns: whether anything was known of before.
    package mutating func accept(_ identity: PeerIdentity) -> Bool {
        guard let known = reaches[identity.store],
            known.incarnation < identity.incarnation || known.earlier > 0 || forgetful[identity.store] != nil
        else { return false }
        reaches[identity.store] = Reach(incarnation: identity.incarnation, frame: 0)
        forgetful[identity.store] = nil
        return true
    }

    /// A process said that its log is durable up to a frame.
    package mutating func heard(_ identity: PeerIdentity, frame: UInt64) {
        guard var known = reaches[identity.store] else {
            reaches[identity.store] = Reach(incarnation: identity.incarnation, frame: frame)
            return
        }
        guard identity.incarnation >= known.incarnation else { return }
        if identity.incarnation > known.incarnation {
            known = Reach(incarnation: identity.incarnation, frame: 0, earlier: max(known.earlier, known.frame))
        }
        known.frame = max(known.frame, frame)
        reaches[identity.store] = known
    }

    /// A process lacks what an earlier one on its directory had acknowledged.
    package mutating func forgot(_ identity: PeerIdentity) { forgetful[identity.store] = identity.incarnation }

    /// Whether `forgot` was called for this process.
    package func isKnownToHaveForgotten(_ identity: PeerIdentity) -> Bool {
        forgetful[identity.store] == identity.incarnation
    }

    /// The last frame of a node's log, and who said it; nil when nobody has.
    package func reach(of store: StoreID) -> (incarnation: Incarnation, frame: UInt64)? {
        reaches[store].map { ($0.incarnation, $0.frame) }
    }

    /// Whether a process started on less than what others before it had.
    /// - Parameter found: what it says that it found; nil for a release that does not say.
    package func hasGoneBack(_ identity: PeerIdentity, found: StoreMark?) -> Bool {
        if isKnownToHaveForgotten(identity) { return true }
        guard let found, let known = reaches[identity.store], known.incarnation <= identity.incarnation else {
            return false
        }
        let before = known.incarnation < identity.incarnation ? max(known.earlier, known.frame) : known.earlier
        return found.frame < before
    }
}

extension Incarnation {
    /// The number of a start that this later one is known before. It leaves some out, and not always as many: other
    /// data directories of the node may be away, and count on from where they were when they come back, or were told of
    /// the same start.
    package func overtaken(using randomness: inout some RandomNumberGenerator) -> Incarnation {
        Incarnation(min(rawValue, CounterBound.segment) + .random(in: 1_024..<65_536, using: &randomness))
    }
}
