/// Reports that arrived after their intervals were closed, arranged for insertion into the series.
struct Amendment {
    /// The gauges for which the cluster's value is the sum over all queues.
    private static let summedGauges: [Measure] = [.ready, .unacknowledged]

    /// The late points of each subject, oldest first.
    private var latePoints: [Subject: [Point]] = [:]
    /// For each time, the change in the correction that each cluster total needs from then on.
    private var correctionDeltas: [Int: [Measure: Int64]] = [:]

    /// - Parameter reports: oldest first.
    init(_ reports: [(end: Int, report: Report)]) {
        for (end, report) in reports {
            for entry in report.entries {
                latePoints[entry.subject, default: []].append(Amendment.point(at: end, entry.readings))
            }
        }
    }

    /// The subjects in the order in which they must be amended: the cluster's totals depend on the queues.
    var subjects: [Subject] { latePoints.isEmpty ? [] : latePoints.keys.filter { $0 != .cluster } + [.cluster] }

    mutating func apply(to points: [Point], of subject: Subject) -> [Point] {
        if subject == .cluster { return applyToCluster(points) }
        let amended = Amendment.insert(latePoints[subject] ?? [], into: points, of: subject)
        guard case .queue = subject else { return amended }
        for measure in Amendment.summedGauges {
            var previous: Int64 = 0
            for (point, old) in zip(amended, points.values(of: measure, at: amended.map(\.end))) {
                let correction = Int64(point.readings[measure]) - Int64(old)
                guard correction != previous else { continue }
                correctionDeltas[point.end, default: [:]][measure, default: 0] &+= correction - previous
                previous = correction
            }
        }
        return amended
    }

    private func applyToCluster(_ points: [Point]) -> [Point] {
        var times = correctionDeltas.keys.sorted()[...]
        let added =
            latePoints[.cluster, default: []].filter(\.readings.hasCounts) + times.map { Amendment.point(at: $0) }
        var amended = Amendment.insert(added.sorted { $0.end < $1.end }, into: points, of: .cluster)
        var corrections: [Measure: Int64] = [:]
        for index in amended.indices {
            while let time = times.first, time <= amended[index].end {
                corrections.merge(correctionDeltas[times.removeFirst()] ?? [:], uniquingKeysWith: &+)
            }
            for (measure, correction) in corrections {
                let total = Int64(amended[index].readings[measure]) &+ correction
                amended[index].readings[measure] = UInt64(clamping: total)
            }
        }
        return amended
    }

    private static func point(at end: Int, _ readings: Readings = Readings()) -> Point {
        Point(start: end - ClusterHistory.interval, end: end, readings)
    }

    private static func insert(_ latePoints: [Point], into points: [Point], of subject: Subject) -> [Point] {
        var result: [Point] = []
        var rest = points[...]
        for var point in latePoints {
            while let next = rest.first, next.start < point.end { result.append(rest.removeFirst()) }
            let previous = result.last?.readings ?? Readings()
            let previousEnd = result.last?.end ?? 0
            // Keep the existing gauges: reports lack the cluster's gauges, and a merged point already has later ones.
            if subject == .cluster || previousEnd > point.end { point.readings.adoptGauges(of: previous) }
            if previousEnd >= point.end {
                result[result.count - 1].readings.follow(by: point.readings)
            } else if subject == .cluster || subject.needsPoint(for: point.readings, after: previous) {
                result.append(point)
            }
        }
        return result + rest
    }
}
