import Primitives
import Replication
import Testing

@Suite struct DigestMismatchTests {
    /// Returns the times, in milliseconds, at which a mismatch is reported as lasting. The timeout is 100 ms.
    private func comparisons(_ differences: [(UInt64, at: UInt64)]) -> [UInt64] {
        var mismatch = DigestMismatch()
        return differences.filter { difference, milliseconds in
            let now = Instant.zero + .seconds(9) + .milliseconds(milliseconds)
            return mismatch.lasts(difference, timeout: .milliseconds(100), now: now)
        }.map(\.at)
    }

    @Test func unchangedMismatchIsReportedAfterTimeout() {
        #expect(comparisons([(5, 0), (5, 99), (5, 100), (5, 199), (5, 200)]) == [100, 200])
    }

    @Test func matchingDigestsResetTimeout() {
        #expect(comparisons([(5, 0), (0, 50), (5, 110), (5, 209), (5, 210)]) == [210])
    }

    @Test func changingMismatchIsReportedAfterLongerTimeout() {
        #expect(comparisons((0...4_000).map { (1 + $0, at: $0) }) == [2_000, 4_000])
    }
}
