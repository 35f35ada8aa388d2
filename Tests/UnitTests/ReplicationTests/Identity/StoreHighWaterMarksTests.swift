import PeerLink
import Primitives
import Replication
import Testing

/// A rolled-back data directory is detected by comparing its last frame with the highest frame that it reported.
@Suite struct HighWaterMarksTests {
    private static func peerIdentity(_ incarnation: UInt32) -> PeerIdentity {
        PeerIdentity(node: NodeID(2), directoryID: DirectoryID(high: 1, low: 2), incarnation: Incarnation(incarnation))
    }

    private static func startupPosition(_ frame: UInt64) -> StartupLogPosition {
        StartupLogPosition(incarnation: Incarnation(1), frame: frame)
    }

    @Test func missingFramesOfEarlierIncarnationIndicateRollback() {
        var marks = DirectoryHighWaterMarks()
        marks.heard(HighWaterMarksTests.peerIdentity(5), frame: 100)
        marks.heard(HighWaterMarksTests.peerIdentity(5), frame: 90)
        #expect(
            !marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(6), positionAtStartup: HighWaterMarksTests.startupPosition(100)))
        #expect(
            marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(6), positionAtStartup: HighWaterMarksTests.startupPosition(99)))
        // No rollback is assumed for an older release, which reports no frame, or for an unknown directory.
        #expect(!marks.hasRolledBack(HighWaterMarksTests.peerIdentity(6), positionAtStartup: nil))
        let other = PeerIdentity(
            node: NodeID(2), directoryID: DirectoryID(high: 3, low: 3), incarnation: Incarnation(6))
        #expect(!marks.hasRolledBack(other, positionAtStartup: HighWaterMarksTests.startupPosition(0)))
    }

    /// A running process that reconnects reports the frame that it found at its start, although its log has grown.
    @Test func framesOfSameIncarnationDoNotIndicateRollback() {
        var marks = DirectoryHighWaterMarks()
        marks.heard(HighWaterMarksTests.peerIdentity(5), frame: 100)
        marks.heard(HighWaterMarksTests.peerIdentity(6), frame: 140)
        #expect(
            !marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(6), positionAtStartup: HighWaterMarksTests.startupPosition(100)))
        #expect(
            marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(6), positionAtStartup: HighWaterMarksTests.startupPosition(50)))
        #expect(
            marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(7), positionAtStartup: HighWaterMarksTests.startupPosition(139)))
    }

    /// After a restart of all nodes, only the persisted marks show what the peers had written.
    @Test func highWaterMarksSurviveRestart() {
        var marks = DirectoryHighWaterMarks()
        #expect(!marks.isRestored)
        marks.heard(HighWaterMarksTests.peerIdentity(5), frame: 100)
        // The next incarnation has not reported a frame yet.
        marks.heard(HighWaterMarksTests.peerIdentity(6), frame: 0)
        var next = DirectoryHighWaterMarks()
        next.restore(marks.known)
        #expect(next.isRestored && next.known == marks.known)
        #expect(
            next.hasRolledBack(
                HighWaterMarksTests.peerIdentity(7), positionAtStartup: HighWaterMarksTests.startupPosition(99)))
        #expect(
            !next.hasRolledBack(
                HighWaterMarksTests.peerIdentity(7), positionAtStartup: HighWaterMarksTests.startupPosition(100)))
    }

    /// Once an operator accepts a rolled-back directory, later starts are compared with that directory.
    @Test func acceptedRollbackResetsHighWaterMark() {
        var marks = DirectoryHighWaterMarks()
        marks.heard(HighWaterMarksTests.peerIdentity(5), frame: 100)
        marks.accept(HighWaterMarksTests.peerIdentity(6))
        marks.heard(HighWaterMarksTests.peerIdentity(6), frame: 60)
        marks.accept(HighWaterMarksTests.peerIdentity(6))
        // Every handshake reports the frames of earlier incarnations again.
        marks.heard(HighWaterMarksTests.peerIdentity(5), frame: 100)
        #expect(
            !marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(7), positionAtStartup: HighWaterMarksTests.startupPosition(60)))
        #expect(
            marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(7), positionAtStartup: HighWaterMarksTests.startupPosition(59)))
    }

    @Test func rollbackReportedByLeaderAppliesToOneIncarnation() {
        var marks = DirectoryHighWaterMarks()
        marks.markRolledBack(HighWaterMarksTests.peerIdentity(6))
        #expect(
            marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(6), positionAtStartup: HighWaterMarksTests.startupPosition(100)))
        #expect(
            !marks.hasRolledBack(
                HighWaterMarksTests.peerIdentity(7), positionAtStartup: HighWaterMarksTests.startupPosition(100)))
    }

    /// Two directories of one node that learn of the same later incarnation must not choose the same next one.
    @Test func successorsOfSameIncarnationAreDistinct() {
        var randomness = SeededRandom(seed: 7)
        let known = Incarnation(1_724_061_001)
        let next = (0..<8).map { _ in known.randomSuccessor(using: &randomness) }
        #expect(Set(next).count == next.count)
        #expect(next.allSatisfy { $0.rawValue >= known.rawValue + 1_024 })
    }
}
