import Primitives
import Testing

@Suite struct SeededRandomTests {
    /// These are the published SplitMix64 values. A seed that found a bug must reproduce it on any platform.
    @Test func theSequenceIsFrozen() {
        var zero = SeededRandom(seed: 0)
        #expect(zero.next() == 0xe220_a839_7b1d_cdaf)
        #expect(zero.next() == 0x6e78_9e6a_a1b9_65f4)
        #expect(zero.next() == 0x06c4_5d18_8009_454f)
        var other = SeededRandom(seed: 42)
        #expect(other.next() == 0xbdd7_3226_2feb_6e95)
        #expect(other.next() == 0x28ef_e333_b266_f103)
    }

    @Test func boundedNumbersAreFrozen() {
        var random = SeededRandom(seed: 42)
        #expect((0..<8).map { _ in random.next(below: 100) } == [74, 15, 27, 34, 3, 86, 21, 80])
    }

    @Test func valuesStayWithinBounds() {
        var random = SeededRandom(seed: 1)
        for bound: UInt64 in [1, 2, 3, 1 << 40, .max] {
            for _ in 0..<200 { #expect(random.next(below: bound) < bound) }
        }
        var seenValues = Set<UInt64>()
        for _ in 0..<200 { seenValues.insert(random.next(below: 5)) }
        #expect(seenValues == [0, 1, 2, 3, 4])
        #expect((0..<1_000).contains { _ in random.oneIn(10) })
    }
}
