package import PeerLink
package import Primitives
package import Topology

/// What this node knows about a peer. Heartbeats, the data connection and the checks of the peer's data directory only
/// report events to this state machine. Whether the peer works is derived from its state; see <doc:NodeStates>.
package struct PeerState {
    package enum Liveness: Sendable {
        /// The failure detector has no verdict yet.
        case unheard
        case up
        /// The heartbeats have stopped. The process may be paused or partitioned.
        case suspected
        /// The process announced its shutdown, or its connections were closed by its side or by the network.
        case probablyEnded
        /// It has probably ended, and no other node receives its heartbeats either.
        case ended
    }

    package enum Event: Sendable {
        /// Heartbeats have started or resumed, or come from a new process.
        case heard(Incarnation)
        case silent(hasEnded: Bool)
        case endConfirmed
        case linkOpened(PeerIdentity, FeatureLevel)
        case linkClosed
        /// The metadata has recorded a new data directory for the peer.
        case directoryReplaced(distrustedFor: Interval)
    }

    /// The result of comparing lists of past node starts with the peer, to detect a disk restored from a backup.
    package enum StartHistoryCheck: Sendable {
        /// The peer is not connected, or its release is too old to check for disks restored from a backup.
        case unchecked
        case awaited
        case compatible
        /// The logs of the two nodes have diverged after a data directory was restored from an older copy.
        case diverged

        var admitsMessages: Bool { self == .unchecked || self == .compatible }
    }

    /// What the checks of the peer's data directory have found. The main shard decides, and its workers copy this.
    package struct Standing: Equatable, Sendable {
        package enum Evidence: Sendable {
            case connected, disconnected
            case historyRequested, historyMatched, historyDiverged
            case directoryRetired, directoryAllowed
            case rolledBack
        }

        package private(set) var startHistoryCheck = StartHistoryCheck.unchecked
        /// Whether the directory is permanently excluded from the cluster.
        package private(set) var isRetiredDirectory = false
        /// Whether the directory appears rolled back. Only a new connection ends this.
        package private(set) var isDistrusted = false

        package mutating func apply(_ evidence: Evidence) {
            switch evidence {
            case .connected: (isRetiredDirectory, isDistrusted) = (false, false)
            case .disconnected: startHistoryCheck = .unchecked
            case .historyRequested: startHistoryCheck = .awaited
            case .historyMatched: startHistoryCheck = .compatible
            case .historyDiverged: startHistoryCheck = .diverged
            case .directoryRetired: isRetiredDirectory = true
            case .directoryAllowed: isRetiredDirectory = false
            case .rolledBack: isDistrusted = true
            }
        }

        /// Whether all of the peer's messages are ignored, even its lists of past starts.
        package var isIgnored: Bool { isRetiredDirectory || isDistrusted }
    }

    package private(set) var liveness = Liveness.unheard
    /// The process that sent the last heartbeats.
    package private(set) var heardProcess: Incarnation?
    package private(set) var upSince = Instant.zero
    /// When the peer last changed from up to suspected.
    package private(set) var lostAt = Instant.zero

    /// Whether the data connection is open.
    package private(set) var isLinked = false
    /// The peer's process, data directory and release on the newest data connection; nil before the first connection.
    package private(set) var process: Incarnation?
    package private(set) var directoryID: DirectoryID?
    package private(set) var featureLevel: FeatureLevel?
    /// Until this time, the data directory named in the peer's handshake is not trusted. The metadata has just recorded
    /// a new directory for the peer, and the open connection may be left over from its previous process.
    private(set) var directoryDistrustedUntil = Instant.zero

    package var standing = Standing()

    // The remaining fields do not affect whether the peer works.
    var isBackedUp = false
    /// Appends that did not fit into this tick take priority over client commands in the next one.
    var appendsHavePriority = false
    var failureTimeout: Interval?

    package init() {}

    package mutating func apply(_ event: Event, now: Instant) {
        switch event {
        case .heard(let incarnation): (liveness, heardProcess, upSince) = (.up, incarnation, now)
        case .silent(let hasEnded):
            if isUp { lostAt = now }
            // Mere silence does not withdraw earlier evidence that the process has ended.
            if hasEnded { liveness = .probablyEnded } else if !isSuspected { liveness = .suspected }
        case .endConfirmed: liveness = .ended
        case .linkOpened(let identity, let level):
            (process, directoryID, featureLevel) = (identity.incarnation, identity.directoryID, level)
            isLinked = true
            directoryDistrustedUntil = .zero
        case .linkClosed: isLinked = false
        case .directoryReplaced(let period): directoryDistrustedUntil = now + period
        }
    }

    /// Whether heartbeats arrive. That alone does not let the peer replicate.
    package var isUp: Bool { liveness == .up }
    /// Whether the peer is suspected to have failed, and is not trusted as a leader until its heartbeats resume.
    package var isSuspected: Bool { liveness != .up && liveness != .unheard }
    /// Whether heartbeats arrive and the data connection is open.
    package var isReached: Bool { isUp && isLinked }
    package var startHistoryCheck: StartHistoryCheck { standing.startHistoryCheck }
    /// Whether the peer is connected, and has passed the check for rolled-back or diverged data or needs no such check.
    package var isAdmitted: Bool { isLinked && !standing.isDistrusted && startHistoryCheck.admitsMessages }

    /// The data directory that the peer runs on; nil if it is unknown or retired. The heartbeats must come from the
    /// connected process, because a connection can stay open long after its process has ended.
    package func currentDirectory(at now: Instant) -> DirectoryID? {
        guard isReached, process == heardProcess, !standing.isRetiredDirectory else { return nil }
        return directoryDistrustedUntil <= now ? directoryID : nil
    }
}
