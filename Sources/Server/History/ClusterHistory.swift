import Primitives

/// One day of a cluster's statistics, kept within a memory limit. Times are seconds since 1970.
///
/// The owner passes in the reports of all nodes (`record`) and ends each interval (`close`) once they are due. A late
/// report counts towards the next interval.
package struct ClusterHistory: Sendable {
    /// The sampling interval, in seconds.
    package static let interval = 5
    /// The retention period, in seconds.
    package static let span = 86_400
    private static let markLimit = 2_000
    /// Matching marks at most this many seconds apart are one event that several nodes have reported.
    private static let markTolerance = 10
    /// The range of the byte budget per series: from a few points to more than a full day.
    private static let allowances = 128...32_768

    /// For all series, in bytes.
    package let limit: Int
    /// In bytes.
    package private(set) var size = 0
    /// The time range that the history covers; nil before the first interval has ended.
    package var times: ClosedRange<Int>? { lastClose.map { began...$0 } }
    /// Oldest first.
    package private(set) var marks: [Mark] = []
    package private(set) var failovers = FailoverLog()
    /// The start of the history. Unlike `times`, it is known as soon as another node's history has been adopted.
    package var beginning: Int? { began == .max ? nil : began }

    private var began = Int.max
    private var lastClose: Int?
    private var series: [Subject: Series] = [:]
    /// The readings accumulated in the current interval.
    private var open: [Subject: Report.Entry] = [:]
    /// The sums of the queues' latest gauges. They wrap on overflow, and recover once the excessive values are gone.
    private var totalReady: UInt64 = 0
    private var totalUnacknowledged: UInt64 = 0
    /// The byte budget per series. It shrinks under memory pressure, so the longest series lose resolution first.
    private var allowance = allowances.upperBound

    package init(limit: Int) { self.limit = limit }

    /// The series of a subject; empty if nothing has been recorded for it.
    package subscript(subject: Subject) -> Series { series[subject] ?? Series() }

    package var subjects: some Collection<Subject> { series.keys }

    // MARK: Recording

    package mutating func record(_ report: Report) {
        for entry in report.entries {
            var sum = open[entry.subject] ?? Report.Entry(entry.subject, Readings())
            sum.readings.follow(by: entry.readings)
            sum.lostKey = entry.lostKey ?? sum.lostKey
            open[entry.subject] = sum
        }
        for mark in report.marks { addMark(mark) }
    }

    /// Adds failovers that this node has observed or received.
    package mutating func record(_ log: FailoverLog) { failovers.merge(log) }

    /// Ends the interval at `time`, a multiple of `interval`. When the clocks were set back by more than a minute, the
    /// history begins anew.
    package mutating func close(at time: Int) {
        guard ClusterHistory.interval...Series.lastTime ~= time else { return }
        if let lastClose, time <= lastClose {
            guard time < lastClose - 60 else { return }
            self = ClusterHistory(limit: limit)
        }
        // If this node was stalled, the point spans all the intervals that it missed.
        let start = lastClose ?? time - ClusterHistory.interval
        began = min(began, start)
        lastClose = time
        var cluster = open.removeValue(forKey: .cluster) ?? Report.Entry(.cluster, Readings())
        for entry in open.values { append(entry, from: start, to: time) }
        open = [:]
        cluster.readings[.ready] = totalReady
        cluster.readings[.unacknowledged] = totalUnacknowledged
        append(cluster, from: start, to: time)
        marks.removeAll { $0.time < time - ClusterHistory.span }
        failovers.forget(before: time - ClusterHistory.span)
        keepWithinLimit()
    }

    private mutating func append(_ entry: Report.Entry, from start: Int, to time: Int) {
        let known = series[entry.subject].map { (end: $0.end, readings: $0.last) }
        guard known != nil || size < limit, time > known?.end ?? 0 else { return }
        // A node gets a point even if nothing changed, because a gap in its series means that it was unreachable.
        let isNode = if case .node = entry.subject { true } else { false }
        guard isNode || entry.readings.hasCounts || !entry.readings.hasSameLevels(as: known?.readings ?? Readings())
        else { return }
        change(entry.subject) { [allowance] series in
            series.append(Point(start: start, end: time, entry.readings), allowance: allowance)
            series.lostKey = entry.lostKey ?? series.lostKey
        }
    }

    private mutating func change(_ subject: Subject, _ change: (inout Series) -> Void) {
        var one = remove(subject) ?? Series()
        change(&one)
        size += one.size
        if case .queue = subject {
            let last = one.last
            totalReady &+= last[.ready]
            totalUnacknowledged &+= last[.unacknowledged]
        }
        series[subject] = one
    }

    @discardableResult
    private mutating func remove(_ subject: Subject) -> Series? {
        guard let one = series.removeValue(forKey: subject) else { return nil }
        size -= one.size
        if case .queue = subject {
            let last = one.last
            totalReady &-= last[.ready]
            totalUnacknowledged &-= last[.unacknowledged]
        }
        return one
    }

    private mutating func keepWithinLimit() {
        if size < limit * 3 / 4 { allowance = min(allowance * 9 / 8, ClusterHistory.allowances.upperBound) }
        while size > limit && allowance > ClusterHistory.allowances.lowerBound {
            allowance = max(allowance * 3 / 4, ClusterHistory.allowances.lowerBound)
            for subject in series.keys.filter({ series[$0]?.exceeds(allowance) ?? false }) {
                change(subject) { [allowance] in $0.merge(allowance: allowance) }
            }
        }
    }

    private mutating func addMark(_ mark: Mark) {
        let index = marks.lastIndex { $0.time <= mark.time }.map { $0 + 1 } ?? 0
        let isNear = { (other: Mark) in abs(other.time - mark.time) <= ClusterHistory.markTolerance }
        let before = marks[..<index].reversed().prefix(while: isNear).first { $0.concernsSame(as: mark) }
        let after = marks[index...].prefix(while: isNear).first { $0.concernsSame(as: mark) }
        guard before?.kind != mark.kind, after?.kind != mark.kind else { return }
        marks.insert(mark, at: index)
        if marks.count > ClusterHistory.markLimit { marks.removeFirst() }
    }

    package mutating func forget(where isGone: (Subject) -> Bool) {
        for subject in series.keys.filter(isGone) { remove(subject) }
    }

    // MARK: Other nodes

    package func extract(_ subjects: [Subject]) -> Extract {
        var extract = Extract()
        for subject in subjects { extract.series[subject] = series[subject] }
        return extract
    }

    /// Returns one of `parts` partitions of the history, numbered from 0. Connections are node-local and are omitted.
    package func extract(part: Int, of parts: Int) -> Extract {
        var extract = extract(
            series.keys.filter { subject in
                switch subject {
                case .connection: false
                case .queue(let group): group.rawValue % UInt64(max(parts, 1)) == part
                case .exchange(_, let name):
                    Int(name.toArray().reduce(0) { $0 &* 31 &+ UInt16($1) }) % max(parts, 1) == part
                case .cluster, .node, .virtualHost: part == 0
                }
            })
        if part == 0 { extract.marks = marks }
        return extract
    }

    /// Replaces local series with those of a peer that has a longer history. Newer local points are kept.
    package mutating func adopt(_ extract: Extract) {
        for (subject, theirs) in extract.series where series[subject] != nil || size < limit {
            change(subject) { [allowance] own in
                let later = own.points.filter { $0.end > theirs.end }
                let key = own.lostKey
                own = theirs
                own.lostKey = key
                for point in later { own.append(point, allowance: allowance) }
                if own.exceeds(allowance) { own.merge(allowance: allowance) }
            }
        }
        for mark in extract.marks { addMark(mark) }
        keepWithinLimit()
    }

    /// Extends the history back to `time`. Call it after adopting all parts of a history that began then.
    package mutating func reach(backTo time: Int) { began = min(began, max(time, 0)) }
}
