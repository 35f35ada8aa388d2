import Primitives
import Testing

@Suite struct HistogramTests {
    @Test func countsByUpperBounds() {
        var histogram = BucketHistogram(bounds: [10, 100])
        for value: UInt64 in [0, 10, 11, 100, 101, 5_000] { histogram.note(value) }
        #expect(histogram.counts == [2, 2, 2] && histogram.sum == 5_222)
    }

    @Test func additionMergesCountsAndSums() {
        var a = BucketHistogram(bounds: [1])
        var b = a
        a.note(1)
        b.note(2)
        #expect((a + b).counts == [1, 1] && (a + b).sum == 3)
    }

    @Test func timeBucketsSpan100MicrosecondsToFiveSeconds() {
        let bounds = BucketHistogram.times.bounds
        #expect(bounds == bounds.sorted() && Set(bounds).count == bounds.count)
        #expect(bounds.first == 100_000 && bounds.last == 5_000_000_000)
    }
}
