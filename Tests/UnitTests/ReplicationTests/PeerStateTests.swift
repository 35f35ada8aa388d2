import PeerLink
import Primitives
import Replication
import Testing
import Topology

@Suite struct PeerStateTests {
    private static let identity = PeerIdentity(
        node: NodeID(2), directoryID: DirectoryID(high: 1, low: 2), incarnation: Incarnation(5))
    private static let heard = PeerState.Event.heard(identity.incarnation)
    private static let linked = PeerState.Event.linkOpened(identity, .newest)

    private func time(_ seconds: Int) -> Instant { .zero + .seconds(UInt64(seconds)) }

    /// Applies one event in each second, beginning at second 1.
    private func peer(after events: PeerState.Event...) -> PeerState {
        var peer = PeerState()
        for (index, event) in events.enumerated() { peer.apply(event, now: time(index + 1)) }
        return peer
    }

    @Test func isReachedOnlyWithHeartbeatsAndAConnection() {
        #expect(!peer().isUp && !peer().isSuspected)
        #expect(peer(after: Self.heard).isUp && !peer(after: Self.heard).isReached)
        #expect(!peer(after: Self.linked).isReached)
        #expect(peer(after: Self.linked, Self.heard).isReached)
        #expect(!peer(after: Self.linked, Self.heard, .silent(hasEnded: false)).isReached)
        let closed = peer(after: Self.linked, Self.heard, .linkClosed)
        #expect(!closed.isReached && closed.directoryID == Self.identity.directoryID)
    }

    @Test func onlyHeartbeatsWithdrawTheEvidenceOfAnEnd() {
        #expect(peer(after: .silent(hasEnded: false)).liveness == .suspected)
        var peer = peer(after: Self.heard, .silent(hasEnded: true), .silent(hasEnded: false))
        #expect(peer.liveness == .probablyEnded && peer.isSuspected && peer.lostAt == time(2))
        peer.apply(.endConfirmed, now: time(4))
        peer.apply(.silent(hasEnded: false), now: time(5))
        #expect(peer.liveness == .ended)
        peer.apply(Self.heard, now: time(6))
        #expect(peer.isUp && !peer.isSuspected && peer.upSince == time(6))
    }

    @Test func knowsTheDirectoryOnlyOfTheProcessThatItHears() {
        let directory = Self.identity.directoryID
        #expect(peer(after: Self.linked, .heard(Incarnation(6))).currentDirectory(at: time(3)) == nil)
        var peer = peer(after: Self.linked, Self.heard, .directoryReplaced(distrustedFor: .seconds(2)))
        #expect(peer.currentDirectory(at: time(4)) == nil && peer.currentDirectory(at: time(5)) == directory)
        peer.apply(Self.linked, now: time(4))
        #expect(peer.currentDirectory(at: time(4)) == directory)
        peer.standing.apply(.directoryRetired)
        #expect(peer.currentDirectory(at: time(5)) == nil && peer.standing.isIgnored)
    }

    @Test func aRollbackCountsUntilTheNextConnection() {
        var peer = peer(after: Self.linked)
        let steps: [(PeerState.Standing.Evidence, isAdmitted: Bool)] = [
            (.historyRequested, false), (.historyMatched, true), (.rolledBack, false), (.historyMatched, false),
            (.directoryAllowed, false), (.disconnected, false), (.connected, true), (.historyDiverged, false),
        ]
        for (evidence, isAdmitted) in steps {
            peer.standing.apply(evidence)
            #expect(peer.isAdmitted == isAdmitted, "after \(evidence)")
        }
    }
}
