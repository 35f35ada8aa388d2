import Primitives
import Replication
import Testing

@Suite struct MajorityWatchTests {
    private func at(_ seconds: UInt64) -> Instant { Instant.zero + .seconds(100 + seconds) }

    @Test func majorityLossAndRecoveryAreEachReportedOnce() {
        var watch = LeaderlessMonitor()
        #expect(watch.check(leaderless: 2, at: at(0)) == nil)
        #expect(watch.check(leaderless: 3, at: at(4)) == nil)
        #expect(watch.check(leaderless: 3, at: at(5)) == .lost(3))
        #expect(watch.check(leaderless: 1, at: at(60)) == nil)
        #expect(watch.check(leaderless: 0, at: at(61)) == .regained)
        #expect(watch.check(leaderless: 0, at: at(62)) == nil)
    }

    @Test func briefElectionsAreNotReportedAsLoss() {
        var watch = LeaderlessMonitor()
        for second in UInt64(0)..<20 { #expect(watch.check(leaderless: Int(second % 4), at: at(second)) == nil) }
    }
}
