import FaultProbes
import Testing

@Suite struct FaultLogTests {
    /// All times are in milliseconds.
    private func measuredFaultLog(faults: [UInt64], waits: [Range<UInt64>], since: UInt64? = nil, at now: UInt64)
        -> FaultLog
    {
        var log = FaultLog()
        var gaps = ConfirmGaps()
        for time in faults { log.add("fault", isRepair: false, at: time * 1_000, date: 0) }
        for wait in waits {
            gaps.sent(at: wait.lowerBound * 1_000)
            gaps.confirmed(at: wait.upperBound * 1_000, isWaiting: false)
        }
        if let since { gaps.sent(at: since * 1_000) }
        gaps.measuredAt = now * 1_000
        log.measure(gaps)
        return log
    }

    @Test func theOutageIsTheLongestGapSoonAfterTheFault() {
        let waits: [Range<UInt64>] = [0..<900, 1_000..<1_002, 1_005..<1_045, 1_050..<1_051, 5_000..<6_000]
        #expect(measuredFaultLog(faults: [1_000], waits: waits, at: 6_000).entries[0].outage == 40_000)
        #expect(measuredFaultLog(faults: [1_000], waits: [1_000..<1_002], at: 1_010).entries[0].outage == nil)
    }

    @Test func ongoingOutageIsAttributedOnlyToItsFault() {
        var log = measuredFaultLog(faults: [1_000, 2_000], waits: [1_000..<1_003], since: 1_998, at: 60_000)
        #expect(log.entries.map(\.outage) == [3_000, 58_000_000])
        #expect(log.entries.map(\.isOngoing) == [false, true])
        #expect(log.isMeasuring(at: 60_000_000))
        log.measure(nil)
        #expect(!log.isMeasuring(at: 60_000_000))
    }

    @Test func onlyTheLatestFaultsAreKept() {
        let log = measuredFaultLog(faults: Array(1...60), waits: [], at: 60)
        #expect(log.entries.count == FaultLog.limit && log.entries.last?.id == 60)
    }
}
