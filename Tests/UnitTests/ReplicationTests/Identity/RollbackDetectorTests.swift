import PeerLink
import Primitives
import Replication
import Testing
import Topology

@Suite struct RollbackDetectorTests {
    private func process(_ incarnation: UInt32) -> PeerIdentity {
        PeerIdentity(node: NodeID(2), store: ToyNodes.store(NodeID(2)), incarnation: Incarnation(incarnation))
    }

    private func mark(frame: UInt64) -> StoreMark { StoreMark(incarnation: Incarnation(1), frame: frame) }

    @Test func aNewStartJudgesByWhatTheLastOneHeard() {
        let before = ToyNodes.registered()
        before[1].rollbacks.heard(process(1), frame: 50)
        let after = ToyNodes()
        #expect(after[1].rollbacks.verdict(on: process(2), found: mark(frame: 49)) == .welcome)
        after[1].rollbacks.restore(before[1].rollbacks.knownStores)
        #expect(after[1].rollbacks.verdict(on: process(2), found: mark(frame: 50)) == .welcome)
        #expect(after[1].rollbacks.verdict(on: process(2), found: mark(frame: 49)) == .isOlder)
    }

    @Test func anEarlierProcessIsOutrunByALaterOne() {
        let toys = ToyNodes.registered()
        toys[1].rollbacks.heard(process(3), frame: 50)
        #expect(
            toys[1].rollbacks.verdict(on: process(2), found: mark(frame: 50))
                == .staleIncarnation(by: Incarnation(3)))
    }

    @Test func anAcceptedDirectoryIsNoLongerSuspected() {
        let toys = ToyNodes.registered()
        toys[1].rollbacks.heard(process(1), frame: 50)
        #expect(toys[1].rollbacks.verdict(on: process(2), found: mark(frame: 49), knowing: .newest) == .awaitsHistory)
        #expect(toys[1].rollbacks.suspects(process(2)))
        toys[1].rollbacks.accepted(process(2))
        #expect(!toys[1].rollbacks.suspects(process(2)))
        #expect(toys[1].rollbacks.verdict(on: process(2), found: nil, knowing: .newest) == .welcome)
    }

    @Test func aNodeThatIsHeldBackStepsDownAndIsNotReady() {
        let toys = ToyNodes.registered()
        toys.settle()
        #expect(toys.topology(of: 1)?.isServing == true)
        toys[1].trustKeeper.report(.refusedByPeer)
        #expect(toys.topology(of: 1)?.isServing == false && toys.topology(of: 1)?.mayVote == false)
        #expect(toys[1].readiness.serviceObstacle == .olderCopy)
    }
}
