import Primitives
import StreamLog
import Testing

@Suite struct OffsetRangesTests {
    @Test func agreesWithASet() {
        var random = SeededRandom(seed: 1)
        func randomRange() -> Range<UInt64> {
            let start = random.next(below: 40)
            return start..<start + random.next(below: 8)
        }
        for _ in 0..<100 {
            let (kept, cut) = ((0..<5).map { _ in randomRange() }, (0..<3).map { _ in randomRange() })
            let (rest, expected) = (
                OffsetRanges(kept).subtracting(OffsetRanges(cut)), Set(kept.joined()).subtracting(cut.joined())
            )
            #expect(Array(rest.ranges.joined()) == expected.sorted() && rest.count == UInt64(expected.count))
            #expect(zip(rest.ranges, rest.ranges.dropFirst()).allSatisfy { $0.upperBound < $1.lowerBound })
            let probe = randomRange()
            #expect(probe.isEmpty || rest.contains(probe) == expected.isSuperset(of: probe))
        }
    }
}
