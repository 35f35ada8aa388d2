import PeerLink
import Primitives
import Replication
import Testing
import Topology

@Suite struct RollbackDetectorTests {
    private func peerIdentity(_ incarnation: UInt32) -> PeerIdentity {
        PeerIdentity(
            node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(incarnation))
    }

    private func startupPosition(frame: UInt64) -> StartupLogPosition {
        StartupLogPosition(incarnation: Incarnation(1), frame: frame)
    }

    @Test func restoredHighWaterMarksDetectRollback() {
        let before = ToyNodes.registered()
        before[1].rollbacks.heard(peerIdentity(1), frame: 50)
        let after = ToyNodes()
        #expect(
            after[1].rollbacks.verdict(on: peerIdentity(2), positionAtStartup: startupPosition(frame: 49)) == .welcome)
        after[1].rollbacks.restore(before[1].rollbacks.peerLogPositions)
        #expect(
            after[1].rollbacks.verdict(on: peerIdentity(2), positionAtStartup: startupPosition(frame: 50)) == .welcome)
        #expect(
            after[1].rollbacks.verdict(on: peerIdentity(2), positionAtStartup: startupPosition(frame: 49))
                == .awaitsStartHistories)
    }

    @Test func earlierIncarnationIsReportedAsStale() {
        let nodes = ToyNodes.registered()
        nodes[1].rollbacks.heard(peerIdentity(3), frame: 50)
        #expect(
            nodes[1].rollbacks.verdict(on: peerIdentity(2), positionAtStartup: startupPosition(frame: 50))
                == .staleIncarnation(by: Incarnation(3)))
    }

    @Test func anAcceptedDirectoryIsNoLongerSuspected() {
        let nodes = ToyNodes.registered()
        nodes[1].rollbacks.heard(peerIdentity(1), frame: 50)
        #expect(
            nodes[1].rollbacks.verdict(
                on: peerIdentity(2), positionAtStartup: startupPosition(frame: 49))
                == .awaitsStartHistories)
        #expect(nodes[1].rollbacks.suspects(peerIdentity(2)))
        nodes[1].rollbacks.accepted(peerIdentity(2))
        #expect(!nodes[1].rollbacks.suspects(peerIdentity(2)))
        #expect(nodes[1].rollbacks.verdict(on: peerIdentity(2), positionAtStartup: nil) == .welcome)
    }

    @Test func nodeRefusedByPeerStepsDownAndIsNotReady() {
        let nodes = ToyNodes.registered()
        nodes.runUntilIdle()
        #expect(nodes.topology(of: 1)?.isServing == true)
        nodes[1].trustEnforcer.report(.refusedByPeer)
        #expect(nodes.topology(of: 1)?.isServing == false && nodes.topology(of: 1)?.mayVote == false)
        #expect(nodes[1].readiness.serviceBlockingReason == .olderCopy)
    }
}
