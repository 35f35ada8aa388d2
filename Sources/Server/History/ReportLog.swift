package import Primitives

/// The recent reports of all nodes, kept to recognize duplicates and to supply peers that have missed some.
package struct ReportLog: Sendable {
    package struct Gaps: Codable, Sendable {
        var after: Int
        var through: Int
        /// For each node ID, the ascending ranges of consecutive reports that the requesting node already has.
        var known: [UInt16: [ClosedRange<Int>]]
    }

    /// Reports up to this time are refused, because the history may contain them although the log does not.
    private(set) var floor = 0
    /// Oldest first.
    private var reports: [DatedReport] = []
    private var size = 0

    /// The nodes that have reported the interval that ends at `time`.
    package func reporters(at time: Int) -> [NodeID] {
        reports[count(through: time - 1)..<count(through: time)].map(\.node)
    }

    /// Returns the oldest reports that fill a peer's gaps. Only the last one may exceed the limit.
    package func reports(filling gaps: Gaps, byteLimit: Int) -> [DatedReport] {
        var known = gaps.known.mapValues { $0[...] }
        var missingReports: [DatedReport] = []
        var bytes = 0
        for report in reports[count(through: gaps.after)...] {
            guard report.end <= gaps.through, bytes < byteLimit else { break }
            let runs = known[report.node.rawValue]?.drop { $0.upperBound < report.end }
            known[report.node.rawValue] = runs
            guard runs?.first?.contains(report.end) != true else { continue }
            missingReports.append(report)
            bytes += report.size
        }
        return missingReports
    }

    func gaps(after start: Int, through end: Int) -> Gaps {
        var gaps = Gaps(after: max(start, floor), through: end, known: [:])
        for report in reports[count(through: gaps.after)...] {
            let node = report.node.rawValue
            let extendsLastRange = gaps.known[node]?.last?.upperBound == report.end - ClusterHistory.interval
            let first = extendsLastRange ? gaps.known[node]?.popLast()?.lowerBound : nil
            gaps.known[node, default: []].append((first ?? report.end)...report.end)
        }
        return gaps
    }

    /// - Returns: whether the report is new.
    mutating func add(_ report: DatedReport) -> Bool {
        guard report.end > floor, !reporters(at: report.end).contains(report.node) else { return false }
        reports.insert(report, at: count(through: report.end))
        size += report.size
        return true
    }

    mutating func refuse(through time: Int) { floor = max(floor, time) }

    /// Drops the reports that are older than the history or exceed the limit, except those of open intervals.
    mutating func trim(at time: Int, byteLimit: Int) {
        var dropCount = 0
        for report in reports {
            guard report.end <= (size > byteLimit ? time : time - ClusterHistory.span) else { break }
            refuse(through: report.end)
            size -= report.size
            dropCount += 1
        }
        reports.removeFirst(dropCount)
    }

    private func count(through time: Int) -> Int { reports.partitioningIndex { $0.end > time } }
}
