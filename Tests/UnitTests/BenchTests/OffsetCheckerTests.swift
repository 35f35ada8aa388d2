import Bench
import Primitives
import Testing

@Suite struct OffsetCheckerTests {
    private static let start = Instant.zero + .seconds(100)

    private func messageStamp(_ sequence: UInt64) -> MessageStamp {
        MessageStamp(run: 1, publisher: 0, sequence: sequence, time: Self.start)
    }

    /// Lets a reader receive the message whose sequence number equals each offset. Returns the offsets that were new.
    @discardableResult
    private func read(
        _ offsets: some Sequence<UInt64>, as reader: Int, in checker: inout OffsetChecker, after seconds: UInt64 = 0
    ) -> [UInt64] {
        offsets.filter {
            checker.record(messageStamp($0), offset: $0, reader: reader, now: Self.start + .seconds(seconds))
        }
    }

    @Test func readersThatAgreePass() {
        var checker = OffsetChecker(readers: 2)
        #expect(read(0..<3_000, as: 0, in: &checker).count == 3_000)
        #expect(!checker.isCaughtUp)
        #expect(read(0..<5_000, as: 1, in: &checker) == Array(3_000..<5_000))
        #expect(read(3_000..<5_000, as: 0, in: &checker).isEmpty)
        let findings = checker.findings(now: Self.start)
        #expect(checker.isCaughtUp && findings.isClean && findings.reads == 10_000)
    }

    @Test(arguments: [[0, 1, 3, 4], [1, 2], [0, 1, .max]] as [[UInt64]])
    func aGapIsDetected(offsets: [UInt64]) {
        var checker = OffsetChecker(readers: 1)
        read(offsets, as: 0, in: &checker)
        let findings = checker.findings(now: Self.start)
        #expect(findings.gaps == 1 && !findings.isClean && findings.firstViolation != nil)
    }

    @Test func aReaderThatStopsEarlyIsAGap() {
        var checker = OffsetChecker(readers: 2)
        read(0..<5, as: 0, in: &checker)
        read(0..<3, as: 1, in: &checker)
        #expect(checker.findings(now: Self.start).firstViolation == "reader 1 did not receive offsets 3 to 4")
    }

    @Test func aRepeatedOffsetIsDetected() {
        var checker = OffsetChecker(readers: 1)
        #expect(read([0, 1, 2, 1, 3], as: 0, in: &checker) == [0, 1, 2, 3])
        let findings = checker.findings(now: Self.start)
        #expect(findings.repeats == 1 && findings.gaps == 0 && !findings.isClean)
    }

    @Test func aDifferentMessageAtOneOffsetIsDetected() {
        var checker = OffsetChecker(readers: 2)
        read(0..<2_000, as: 0, in: &checker)
        _ = checker.record(messageStamp(7), offset: 0, reader: 1, now: Self.start)
        read(1..<2_000, as: 1, in: &checker)
        let findings = checker.findings(now: Self.start)
        #expect(findings.mismatches == 1 && findings.gaps == 0 && !findings.isClean)
    }

    @Test(arguments: [(1, false), (6, true)] as [(UInt64, Bool)])
    func gapIsAllowedOnlyForMessagesPastRetention(age: UInt64, isExcused: Bool) {
        var checker = OffsetChecker(readers: 2, maxAge: .seconds(5))
        read(0..<4, as: 0, in: &checker)
        read(6..<8, as: 1, in: &checker, after: age)
        #expect(checker.expiredUnread == (isExcused ? 2 : 0))
        #expect(read(4..<8, as: 0, in: &checker, after: age) == [4, 5])
        let findings = checker.findings(now: Self.start + .seconds(age))
        #expect(findings.isClean == isExcused && findings.expired == (isExcused ? 6 : 0) && checker.expiredUnread == 0)
    }

    @Test func trackingRecordAllowsAGapOfOneOffset() {
        var checker = OffsetChecker(readers: 1)
        checker.allowsTrackingRecords = true
        read([0, 2, 5], as: 0, in: &checker)
        #expect(checker.findings(now: Self.start).gaps == 1)
    }
}
