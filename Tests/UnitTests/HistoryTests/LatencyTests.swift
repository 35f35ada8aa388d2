import History
import Primitives
import Testing

@Suite struct LatencyTests {
    /// An interval in which confirms and commits took these times, after earlier ones that took a second.
    private func point(end: Int, microseconds: [UInt64]) -> Point {
        var before = BucketHistogram.times
        before.note(.seconds(1))
        var now = before
        for time in microseconds { now.note(.microseconds(time)) }
        var readings = Readings()
        readings.setLatencies(confirms: (before, now), commits: (before, now))
        return Point(start: end - 5, end: end, readings)
    }

    @Test func aPercentileNeedsAHundredSamples() {
        let busyPoint = point(end: 5, microseconds: Array(repeating: 400, count: 98) + [6_400, 7_400])
        let latencies = [busyPoint, point(end: 10, microseconds: [300, 500])].latencies(between: [0, 5, 10, 15])
        #expect(latencies.map(\.confirmMean) == [530, 400, nil])
        #expect(latencies.map(\.commitMean) == [530, 400, nil])
        #expect(latencies.map(\.confirm99) == [7_500, nil, nil])
    }

    @Test func timesAboveTheLastBoundCountAsThatBound() {
        let stalledPoint = point(end: 5, microseconds: Array(repeating: 9_000_000, count: 100))
        #expect([stalledPoint].latencies(between: [0, 5]).map(\.confirm99) == [5_000_000])
    }
}
