import PeerLink
import Primitives
import Replication
import Testing

/// A data directory that was put back to an older copy shows by its log's last frame.
@Suite struct HighWaterMarksTests {
    private static func process(_ incarnation: UInt32) -> PeerIdentity {
        PeerIdentity(node: NodeID(2), store: StoreID(high: 1, low: 2), incarnation: Incarnation(incarnation))
    }

    private static func found(_ frame: UInt64) -> StoreMark { StoreMark(incarnation: Incarnation(1), frame: frame) }

    @Test func whatAnEarlierProcessHadMustBeThere() {
        var memory = StoreHighWaterMarks()
        memory.heard(HighWaterMarksTests.process(5), frame: 100)
        memory.heard(HighWaterMarksTests.process(5), frame: 90)
        #expect(!memory.hasRolledBack(HighWaterMarksTests.process(6), found: HighWaterMarksTests.found(100)))
        #expect(memory.hasRolledBack(HighWaterMarksTests.process(6), found: HighWaterMarksTests.found(99)))
        // An older release says nothing, and whoever is not known is taken at its word.
        #expect(!memory.hasRolledBack(HighWaterMarksTests.process(6), found: nil))
        let other = PeerIdentity(node: NodeID(2), store: StoreID(high: 3, low: 3), incarnation: Incarnation(6))
        #expect(!memory.hasRolledBack(other, found: HighWaterMarksTests.found(0)))
    }

    /// The links of a process that runs are made anew, and its log has grown since its start.
    @Test func whatTheSameProcessWroteSinceItsStartProvesNothing() {
        var memory = StoreHighWaterMarks()
        memory.heard(HighWaterMarksTests.process(5), frame: 100)
        memory.heard(HighWaterMarksTests.process(6), frame: 140)
        #expect(!memory.hasRolledBack(HighWaterMarksTests.process(6), found: HighWaterMarksTests.found(100)))
        #expect(memory.hasRolledBack(HighWaterMarksTests.process(6), found: HighWaterMarksTests.found(50)))
        #expect(memory.hasRolledBack(HighWaterMarksTests.process(7), found: HighWaterMarksTests.found(139)))
    }

    /// All nodes are started again, and nobody but an earlier start of this one has heard anything.
    @Test func whatWasHeardOutlivesAStart() {
        var memory = StoreHighWaterMarks()
        #expect(!memory.isRestored)
        memory.heard(HighWaterMarksTests.process(5), frame: 100)
        // The next process has said nothing of its log yet.
        memory.heard(HighWaterMarksTests.process(6), frame: 0)
        var next = StoreHighWaterMarks()
        next.restore(memory.known)
        #expect(next.isRestored && next.known == memory.known)
        #expect(next.hasRolledBack(HighWaterMarksTests.process(7), found: HighWaterMarksTests.found(99)))
        #expect(!next.hasRolledBack(HighWaterMarksTests.process(7), found: HighWaterMarksTests.found(100)))
    }

    /// An operator took an older copy for good: it is the directory from then on.
    @Test func whatWasAcceptedIsNotRefusedLater() {
        var memory = StoreHighWaterMarks()
        memory.heard(HighWaterMarksTests.process(5), frame: 100)
        memory.accept(HighWaterMarksTests.process(6))
        memory.heard(HighWaterMarksTests.process(6), frame: 60)
        memory.accept(HighWaterMarksTests.process(6))
        // What was heard of earlier processes is told again with each handshake.
        memory.heard(HighWaterMarksTests.process(5), frame: 100)
        #expect(!memory.hasRolledBack(HighWaterMarksTests.process(7), found: HighWaterMarksTests.found(60)))
        #expect(memory.hasRolledBack(HighWaterMarksTests.process(7), found: HighWaterMarksTests.found(59)))
    }

    @Test func whatALeaderFoundMissingCountsForThatProcess() {
        var memory = StoreHighWaterMarks()
        memory.markRolledBack(HighWaterMarksTests.process(6))
        #expect(memory.hasRolledBack(HighWaterMarksTests.process(6), found: HighWaterMarksTests.found(100)))
        #expect(!memory.hasRolledBack(HighWaterMarksTests.process(7), found: HighWaterMarksTests.found(100)))
    }

    /// Two directories of a node that hear of the same later start do not go on from the same number.
    @Test func startsBehindTheSameOneDiffer() {
        var randomness = SeededRandom(seed: 7)
        let known = Incarnation(1_724_061_001)
        let next = (0..<8).map { _ in known.overtaken(using: &randomness) }
        #expect(Set(next).count == next.count)
        #expect(next.allSatisfy { $0.rawValue >= known.rawValue + 1_024 })
    }
}
