package import Primitives

/// One day of a cluster's statistics, kept within a memory limit. Times are seconds since 1970.
///
/// The owner passes in the reports of all nodes (`record`) and ends each interval (`close`) once they are due. A late
/// ``DatedReport`` is added to its own interval; any other late report counts towards the next one.
package struct ClusterHistory: Sendable {
    /// The sampling interval, in seconds.
    package static let interval = 5
    /// The retention period, in seconds.
    package static let span = 86_400
    private static let markLimit = 2_000
    /// Matching marks at most this many seconds apart are one event that several nodes have reported.
    private static let markTolerance = 10
    /// The range of the byte budget per series: from a few points to more than a full day.
    private static let seriesBudgetRange = 128...32_768
    /// The report log may use `limit` divided by this number, in addition to the series.
    private static let reportLogDivisor = 16
    /// For how many seconds a queue counts as dropping messages after it has dropped one.
    private static let dropWindow = 60

    /// The memory limit for all series, in bytes.
    package let limit: Int
    /// The memory use of all series, in bytes.
    package private(set) var size = 0
    /// The time range that the history covers; nil before the first interval has ended.
    package var times: ClosedRange<Int>? { lastClose.map { startTime...$0 } }
    /// The chart annotations, oldest first.
    package private(set) var marks: [Mark] = []
    package private(set) var failovers = FailoverLog()
    package private(set) var reports = ReportLog()
    /// The start of the history. Unlike `times`, it is known as soon as another node's history has been adopted.
    package var beginning: Int? { startTime == .max ? nil : startTime }

    private var startTime = Int.max
    private var lastClose: Int?
    private var series: [Subject: Series] = [:]
    /// The keys of `series` that are not queues.
    private var nonQueues: Set<Subject> = []
    /// The queues that have no series because all their reports were 0, as opposed to those that were never reported.
    private var emptyQueues: Set<GroupID> = []
    /// The readings accumulated in the current interval.
    private var currentEntries: [Subject: Report.Entry] = [:]
    /// The dated reports that are not in the series yet.
    private var pending: [(end: Int, node: NodeID, report: Report)] = []
    /// When each queue last dropped a message. `close` removes the times before `dropWindow`.
    private var lastDrops: [GroupID: Int] = [:]
    /// The sums of the queues' latest gauges. They wrap on overflow, and recover once the excessive values are gone.
    private var totalReady: UInt64 = 0
    private var totalUnacknowledged: UInt64 = 0
    /// The byte budget per series. It shrinks under memory pressure, so the longest series lose resolution first.
    private var allowance = seriesBudgetRange.upperBound

    package init(limit: Int) { self.limit = limit }

    package subscript(subject: Subject) -> Series { series[subject] ?? Series() }

    package var subjects: some Collection<Subject> { series.keys }

    /// The readings whose gauges a queue's leader reported last; nil if no report has arrived.
    package func latestReadings(of queue: GroupID) -> Readings? {
        series[.queue(queue)]?.last ?? (emptyQueues.contains(queue) ? Readings() : nil)
    }

    /// The queues that dropped messages in the last minute.
    package var droppingQueues: [GroupID] {
        guard let lastClose else { return [] }
        return lastDrops.filter { $0.value > lastClose - ClusterHistory.dropWindow }.map(\.key)
    }

    package func recentDrops(of queue: GroupID) -> UInt64 {
        let end = lastClose ?? 0
        return self[.queue(queue)].points.count(of: .dropped, from: end - ClusterHistory.dropWindow, to: end)
    }

    /// Filters the ascending `times` to those for which a majority of the nodes have reported. At other times, the
    /// cluster may have been serving on the other side of a partition.
    package func reportedByMajority(_ times: [Int]) -> [Int] {
        var majorityMargins: [Int: Int] = [:]
        for subject in nonQueues where subject.isNode {
            let points = self[subject].points
            for time in times where time > points.first?.start ?? .max { majorityMargins[time, default: 0] -= 1 }
            for time in points.covered(times, slack: 0) { majorityMargins[time, default: 0] += 2 }
        }
        return times.filter { majorityMargins[$0] ?? 1 > 0 }
    }

    // MARK: Recording

    /// Records a report, unless it is a duplicate. The report takes effect when the next interval is closed.
    package mutating func record(_ dated: DatedReport) throws(DecodingFailure) {
        guard reports.add(dated) else { return }
        pending.append((dated.end, dated.node, try Report(decoding: Bytes(dated.encoded))))
    }

    package mutating func record(_ report: Report) {
        for entry in report.entries {
            var sum = currentEntries[entry.subject] ?? Report.Entry(entry.subject, Readings())
            sum.readings.follow(by: entry.readings)
            sum.unroutableKey = entry.unroutableKey ?? sum.unroutableKey
            currentEntries[entry.subject] = sum
        }
        for mark in report.marks { addMark(mark) }
    }

    package mutating func record(_ log: FailoverLog) { failovers.merge(log) }

    /// Ends the interval at `time`, a multiple of `interval`. A clock set back by over a minute resets the history.
    package mutating func close(at time: Int) {
        guard ClusterHistory.interval...Series.lastTime ~= time else { return }
        if let lastClose, time <= lastClose {
            guard time < lastClose - 60 else { return }
            self = ClusterHistory(limit: limit)
        }
        let dueReports = pending.filter { $0.end <= time }.sorted { ($0.end, $0.node) < ($1.end, $1.node) }
        pending.removeAll { $0.end <= time }
        // If this node was stalled, undated reports are spread over all the intervals that it missed.
        let start = (dueReports.isEmpty ? lastClose : nil) ?? time - ClusterHistory.interval
        startTime = min(startTime, start)
        amend(dueReports.filter { $0.end < time && $0.end > max(startTime, reports.floor) }.map { ($0.end, $0.report) })
        for item in dueReports where item.end == time { record(item.report) }
        lastClose = time
        var cluster = currentEntries.removeValue(forKey: .cluster) ?? Report.Entry(.cluster, Readings())
        for entry in currentEntries.values { append(entry, from: start, to: time) }
        currentEntries = [:]
        cluster.readings[.ready] = totalReady
        cluster.readings[.unacknowledged] = totalUnacknowledged
        append(cluster, from: start, to: time)
        marks.removeAll { $0.time < time - ClusterHistory.span }
        failovers.forget(before: time - ClusterHistory.span)
        reports.trim(at: time, byteLimit: limit / ClusterHistory.reportLogDivisor)
        lastDrops = lastDrops.filter { $0.value > time - ClusterHistory.dropWindow }
        keepWithinLimit()
    }

    private mutating func amend(_ late: [(end: Int, report: Report)]) {
        var amendment = Amendment(late)
        for subject in amendment.subjects where series[subject] != nil || size < limit {
            let points = amendment.apply(to: self[subject].points, of: subject)
            guard !points.isEmpty else { continue }
            change(subject) { [allowance] in $0.replace(with: points, allowance: allowance) }
        }
        for (end, report) in late {
            for mark in report.marks { addMark(mark) }
            for entry in report.entries {
                noteDrops(entry, at: end)
                guard let key = entry.unroutableKey, series[entry.subject] != nil else { continue }
                change(entry.subject) { $0.unroutableKey = key }
            }
        }
    }

    private mutating func noteDrops(_ entry: Report.Entry, at time: Int) {
        guard case .queue(let group) = entry.subject, entry.readings[.dropped] > 0 else { return }
        lastDrops[group] = max(lastDrops[group] ?? 0, time)
    }

    private mutating func append(_ entry: Report.Entry, from start: Int, to time: Int) {
        let lastPoint = series[entry.subject].map { (end: $0.end, readings: $0.last) }
        let needsPoint = entry.subject.needsPoint(for: entry.readings, after: lastPoint?.readings ?? Readings())
        if lastPoint == nil, case .queue(let group) = entry.subject {
            if needsPoint { emptyQueues.remove(group) } else { emptyQueues.insert(group) }
        }
        guard needsPoint, lastPoint != nil || size < limit, time > lastPoint?.end ?? 0 else { return }
        noteDrops(entry, at: time)
        change(entry.subject) { [allowance] series in
            series.append(Point(start: start, end: time, entry.readings), allowance: allowance)
            series.unroutableKey = entry.unroutableKey ?? series.unroutableKey
        }
    }

    private mutating func change(_ subject: Subject, _ change: (inout Series) -> Void) {
        var item = remove(subject) ?? Series()
        change(&item)
        size += item.size
        if case .queue = subject {
            let last = item.last
            totalReady &+= last[.ready]
            totalUnacknowledged &+= last[.unacknowledged]
        } else {
            nonQueues.insert(subject)
        }
        series[subject] = item
    }

    @discardableResult
    private mutating func remove(_ subject: Subject) -> Series? {
        guard let item = series.removeValue(forKey: subject) else { return nil }
        size -= item.size
        if case .queue = subject {
            let last = item.last
            totalReady &-= last[.ready]
            totalUnacknowledged &-= last[.unacknowledged]
        } else {
            nonQueues.remove(subject)
        }
        return item
    }

    private mutating func keepWithinLimit() {
        if size < limit * 3 / 4 { allowance = min(allowance * 9 / 8, ClusterHistory.seriesBudgetRange.upperBound) }
        while size > limit && allowance > ClusterHistory.seriesBudgetRange.lowerBound {
            allowance = max(allowance * 3 / 4, ClusterHistory.seriesBudgetRange.lowerBound)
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

    /// - Parameter checksQueueSeries: false if no queue has been deleted since the last call.
    package mutating func forget(checksQueueSeries: Bool = true, where isGone: (Subject) -> Bool) {
        for subject in (checksQueueSeries ? Array(series.keys) : Array(nonQueues)).filter(isGone) { remove(subject) }
        if checksQueueSeries { emptyQueues = emptyQueues.filter { !isGone(.queue($0)) } }
        currentEntries = currentEntries.filter { if case .queue = $0.key { !isGone($0.key) } else { true } }
        // Drop pending entries too, or a deleted queue's last length would return to the cluster's totals.
        for index in pending.indices {
            pending[index].report.entries.removeAll {
                if case .queue = $0.subject { isGone($0.subject) } else { false }
            }
        }
    }

    // MARK: Other nodes

    /// Describes the reports that are missing, up to those of the interval that ends at `time`.
    package func gaps(through time: Int) -> ReportLog.Gaps {
        reports.gaps(after: min(startTime, time - ClusterHistory.interval), through: time)
    }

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
        for (subject, peerSeries) in extract.series where series[subject] != nil || size < limit {
            reports.refuse(through: peerSeries.end)
            // Note the drops here: the reports that the adopted points cover are skipped, even if they are pending.
            if case .queue = subject, let point = peerSeries.points.last(where: { $0.readings[.dropped] > 0 }) {
                noteDrops(Report.Entry(subject, point.readings), at: point.end)
            }
            change(subject) { [allowance] localSeries in
                let later = localSeries.points.filter { $0.end > peerSeries.end }
                let key = localSeries.unroutableKey
                localSeries = peerSeries
                localSeries.unroutableKey = key
                for point in later { localSeries.append(point, allowance: allowance) }
                if localSeries.exceeds(allowance) { localSeries.merge(allowance: allowance) }
            }
        }
        for mark in extract.marks { addMark(mark) }
        keepWithinLimit()
    }

    /// Extends the history back to `time`. Call it after adopting all parts of a history that began then.
    package mutating func reach(backTo time: Int) { startTime = min(startTime, max(time, 0)) }
}
