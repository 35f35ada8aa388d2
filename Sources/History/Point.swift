/// What was counted in a stretch of time, and the levels at its end. Times are seconds since 1970.
package struct Point: Hashable, Sendable {
    /// The last second that does not belong to it.
    package var start: Int
    package var end: Int
    package var readings: Readings

    package init(start: Int, end: Int, _ readings: Readings) {
        self.start = start
        self.end = end
        self.readings = readings
    }
}

// Of the points of one subject, oldest first. Between two of them nothing was counted, and the levels stayed.
extension [Point] {
    /// A measure at these times, which ascend: the level, or all that was counted until then. Within a point, counts
    /// are taken to have come evenly.
    package func values(of measure: Measure, at times: [Int]) -> [UInt64] {
        var (next, settled) = (0, UInt64(0))
        return times.map { time in
            while next < count, self[next].end <= time {
                let number = self[next].readings[measure]
                settled = measure.isLevel ? number : Swift.min(settled + number, Readings.largest)
                next += 1
            }
            guard next < count, self[next].start < time else { return settled }
            let (point, number) = (self[next], self[next].readings[measure])
            if measure.isLevel { return number }
            return settled + UInt64(Double(number) * Double(time - point.start) / Double(point.end - point.start))
        }
    }

    /// What was counted behind `start` and up to `end`.
    package func count(of measure: Measure, from start: Int, to end: Int) -> UInt64 {
        let sums = values(of: measure, at: [start, end])
        return sums[1] - Swift.min(sums[0], sums[1])
    }

    /// What was counted a second in the last ten seconds before `time`, or in as much of them as something was.
    package func rate(of measure: Measure, at time: Int) -> Double {
        let start = Swift.max(time - 10, lastRun(of: measure, pause: 10)?.start ?? 0)
        return start < time ? Double(count(of: measure, from: start, to: time)) / Double(time - start) : 0
    }

    /// Those of these times, which ascend, that lie in a point or at most `slack` seconds behind one.
    package func covered(_ times: [Int], slack: Int) -> [Int] {
        var next = 0
        return times.filter { time in
            while next < count, self[next].end + slack < time { next += 1 }
            return next < count && self[next].start < time
        }
    }

    /// When the last run of points began in which something was counted, with pauses of `pause` seconds at most; nil
    /// if nothing ever was.
    package func lastRun(of measure: Measure, pause: Int) -> (start: Int, end: Int, count: UInt64)? {
        var run: (start: Int, end: Int, count: UInt64)?
        for point in reversed() where point.readings[measure] > 0 {
            if let run, run.start - point.end > pause { break }
            let count = Swift.min((run?.count ?? 0) + point.readings[measure], Readings.largest)
            run = (point.start, run?.end ?? point.end, count)
        }
        return run
    }

    /// Since when the levels have been so; nil if they are not.
    package func start(of isSo: (Readings) -> Bool) -> Int? {
        reversed().prefix { isSo($0.readings) }.last?.start
    }
}
