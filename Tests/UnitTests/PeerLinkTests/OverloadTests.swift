import NodeTypes
import PeerLink
import Primitives
import Testing

/// A busy node must not be taken for a failed one, nor its connections for dead ones.
@Suite struct OverloadTests {
    private let peer = NodeID(2)

    /// Returns the number of suspicions after the peer has reported these stalls, one after the other.
    private func suspicions(stalls: [UInt64], gap: UInt64 = 100, timeout: UInt64 = 200, ofDisk: Bool = false) -> Int {
        var now = Instant.zero
        var liveness = NodeLiveness(
            configuration: LivenessConfiguration(timeout: .milliseconds(timeout)), nodes: [peer], now: now)
        var verdicts: [LivenessVerdict] = []
        let healthyAges = [UInt64](repeating: 0, count: Int(gap / 50))
        for age in stalls.flatMap({ Array(stride(from: 0, through: $0, by: 50)) + healthyAges }) {
            now = now + .milliseconds(50)
            var heartbeat = Heartbeat(node: peer, incarnation: Incarnation(1), sequence: now.nanoseconds, sentAt: now)
            if ofDisk {
                heartbeat.pendingSyncTime = .milliseconds(age)
            } else {
                heartbeat.loopStallTime = .milliseconds(age)
            }
            liveness.heartbeat(heartbeat, now: now, into: &verdicts)
            #expect(liveness.isResponsive(peer, now: now) == (ofDisk || age < 500))
        }
        return verdicts.count { if case .suspected = $0 { true } else { false } }
    }

    @Test func repeatedLoopStallsRaiseOneSuspicion() {
        #expect(suspicions(stalls: [1_500, 1_500, 2_500, 1_500]) == 1)
        #expect(suspicions(stalls: [1_500, 1_500], gap: 61_000) == 2)
        #expect(suspicions(stalls: [20_000, 20_000]) == 2)
    }

    @Test(arguments: [false, true])
    func aLongFailureTimeoutCoversStalls(ofDisk: Bool) {
        #expect(suspicions(stalls: [4_900], timeout: 5_000, ofDisk: ofDisk) == 0)
        #expect(suspicions(stalls: [5_000], timeout: 5_000, ofDisk: ofDisk) == 1)
    }

    @Test func watchdogClosesSilentConnectionOnlyIfPeerIsResponsive() {
        var watchdog = ConnectionWatchdog()
        let withData = (1...20).map { watchdog.tick(received: $0, isPeerResponsive: true) }
        let whileBusy = (1...20).map { _ in watchdog.tick(received: 20, isPeerResponsive: false) }
        let whileHealthy = (1...4).map { _ in watchdog.tick(received: 20, isPeerResponsive: true) }
        #expect(!withData.contains(true) && !whileBusy.contains(true))
        #expect(whileHealthy == [false, false, false, true])
    }
}
