import NodeTypes
import PeerLink
import Primitives
import Testing

@Suite struct LatenessTests {
    private static let peer = NodeID(1)

    /// A busy node's detector with the default timeout, and one peer.
    private struct Detector {
        var liveness = NodeLiveness(
            configuration: LivenessConfiguration(timeout: .milliseconds(200)), nodes: [peer], now: .zero)
        var now = Instant.zero
        var announced = Interval.milliseconds(15)
        private var sequence: UInt64 = 0

        /// Lets the peer send for a while and fall silent, and returns after how many milliseconds it was late.
        mutating func silence(_ milliseconds: UInt64, after sending: UInt64 = 300, ownPause: UInt64 = 0) -> UInt64? {
            var verdicts: [LivenessVerdict] = []
            for step in 0...sending / 15 {
                if step > 0 { now = now + .milliseconds(15) }
                sequence += 1
                liveness.chooseInterval(lastFrame: sequence, now: now)
                let heartbeat = Heartbeat(
                    node: peer, incarnation: Incarnation(1), sequence: sequence, sentAt: now, interval: announced)
                liveness.heartbeat(heartbeat, now: now, into: &verdicts)
            }
            let start = now
            var lateAfter: UInt64?
            for elapsed in ownPause + 1...milliseconds {
                (now, verdicts) = (start + .milliseconds(elapsed), [])
                liveness.tick(now: now, into: &verdicts)
                if verdicts.contains(.late(peer, true)) { lateAfter = elapsed }
            }
            return lateAfter
        }
    }

    @Test func everyFreezeIsNoticedEquallySoon() {
        var detector = Detector()
        #expect((0..<5).map { _ in detector.silence(800) } == [60, 60, 60, 60, 60])
    }

    @Test(arguments: [0, 50]) func aPeerWithoutAShortIntervalIsNeverLate(interval: UInt64) {
        var detector = Detector()
        detector.announced = .milliseconds(interval)
        #expect(detector.silence(800) == nil)
    }

    @Test func thisNodesOwnPauseDoesNotCount() {
        var detector = Detector()
        #expect(detector.silence(100, ownPause: 55) == nil)
    }

    @Test func needlessVerdictsStopWhileTheirCauseLasts() {
        var detector = Detector()
        #expect((0..<300).count { _ in detector.silence(85, after: 15) != nil } == 1)
        #expect(detector.silence(800, after: 33_000) == 60)
    }

    @Test func anIdleNodeReturnsToTheLongInterval() {
        var liveness = Detector().liveness
        liveness.chooseInterval(lastFrame: 1, now: .zero)
        #expect(liveness.interval == .milliseconds(15))
        liveness.chooseInterval(lastFrame: 1, now: .zero + .seconds(61))
        #expect(liveness.interval == .milliseconds(50))
    }
}
