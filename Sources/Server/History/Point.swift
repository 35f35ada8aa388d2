/// The counter increases in a time interval, and the gauges at its end. Times are seconds since 1970.
package struct Point: Hashable, Sendable {
    /// The start of the interval, exclusive.
    package var start: Int
    package var end: Int
    package var readings: Readings

    package init(start: Int, end: Int, _ readings: Readings) {
        self.start = start
        self.end = end
        self.readings = readings
    }
}

// Queries on one subject's points, oldest first. In a gap between points, counters and gauges did not change.
extension [Point] {
    /// Returns the gauge or cumulative count at each of the ascending `times`. Counts are interpolated linearly.
    package func values(of measure: Measure, at times: [Int]) -> [UInt64] {
        var next = 0
        var valueSoFar = UInt64(0)
        return times.map { time in
            while next < count, self[next].end <= time {
                let number = self[next].readings[measure]
                valueSoFar = measure.isGauge ? number : Swift.min(valueSoFar + number, Readings.largest)
                next += 1
            }
            guard next < count, self[next].start < time else { return valueSoFar }
            let point = self[next]
            let number = point.readings[measure]
            if measure.isGauge { return number }
            return valueSoFar + UInt64(Double(number) * Double(time - point.start) / Double(point.end - point.start))
        }
    }

    /// Returns a counter's increase from `start` (exclusive) to `end` (inclusive).
    package func count(of measure: Measure, from start: Int, to end: Int) -> UInt64 {
        let sums = values(of: measure, at: [start, end])
        return sums[1] - Swift.min(sums[0], sums[1])
    }

    /// Returns the rate per second over the ten seconds before `time`, or since activity began if that is later.
    package func rate(of measure: Measure, at time: Int) -> Double {
        let start = Swift.max(time - 10, lastRun(of: measure, pause: 10)?.start ?? 0)
        return start < time ? Double(count(of: measure, from: start, to: time)) / Double(time - start) : 0
    }

    /// Filters the ascending `times` to those that fall within a point or at most `slack` seconds after one.
    package func covered(_ times: [Int], slack: Int) -> [Int] {
        var next = 0
        return times.filter { time in
            while next < count, self[next].end + slack < time { next += 1 }
            return next < count && self[next].start < time
        }
    }

    /// Returns the time range and total of the last run of points in which the counter increased, allowing gaps of up
    /// to `pause` seconds. Returns nil if it never increased.
    package func lastRun(of measure: Measure, pause: Int) -> (start: Int, end: Int, count: UInt64)? {
        var run: (start: Int, end: Int, count: UInt64)?
        for point in reversed() where point.readings[measure] > 0 {
            if let run, run.start - point.end > pause { break }
            let count = Swift.min((run?.count ?? 0) + point.readings[measure], Readings.largest)
            run = (point.start, run?.end ?? point.end, count)
        }
        return run
    }

    /// Returns the time since which all points have satisfied `predicate`; nil if the last point does not.
    package func start(of predicate: (Readings) -> Bool) -> Int? {
        reversed().prefix { predicate($0.readings) }.last?.start
    }
}
