import Primitives

/// The time series of one subject, packed into about 15 bytes per point for a busy queue. Older points are merged to a
/// coarser resolution.
package struct Series: Sendable {
    /// Points younger than `age` cover `step` seconds each. All points beyond the last age are merged into one.
    private static let resolutions: [(age: Int, step: Int)] = [
        (600, ClusterHistory.interval), (7_200, 60), (ClusterHistory.span, 600),
    ]
    /// The minimum number of appended points between routine merges.
    private static let pointsPerMerge = 24
    /// The largest valid timestamp, in the year 36812.
    static let lastTime = 1 << 40

    /// For each point: its end as a delta from the previous end, its duration and its readings.
    private var packed: [UInt8] = []
    private var lastOffset = 0
    private var pointsSinceMerge = 0
    /// The end time of the last point; 0 if the series is empty.
    private(set) var end = 0
    /// For an exchange, the routing key of a recent unroutable message.
    package internal(set) var unroutableKey: String?

    package init() {}

    /// - Parameter points: oldest first. A point that does not end after the previous one is dropped.
    init(_ points: [Point]) {
        var writer = ByteWriter()
        for point in points where point.end > end {
            lastOffset = writer.count
            pack(point, into: &writer)
        }
        packed = writer.withUnsafeBytes { [UInt8]($0) }
    }

    /// The memory use in bytes, including the series' dictionary entry.
    var size: Int { 192 + packed.capacity + (unroutableKey?.utf8.count ?? 0) }

    /// Oldest first.
    package var points: [Point] {
        // Decoding cannot fail, because `pack` wrote these bytes.
        (try? packed.withUnsafeBytes { try Series.unpack($0) }) ?? []
    }

    /// The readings of the last point; all zero if the series is empty.
    var last: Readings {
        let tail = try? packed.withUnsafeBytes {
            try Series.unpack(UnsafeRawBufferPointer(rebasing: $0[lastOffset...]))
        }
        return tail?.last?.readings ?? Readings()
    }

    /// Appends a point, which must end after the last one. `allowance` is the byte budget for the packed points.
    mutating func append(_ point: Point, allowance: Int) {
        var writer = ByteWriter()
        pack(point, into: &writer)
        lastOffset = packed.count
        // Grow by an eighth to save memory; by default, an array doubles its capacity.
        let needed = packed.count + writer.count
        if needed > packed.capacity { packed.reserveCapacity(needed + needed / 8) }
        writer.withUnsafeBytes { packed += $0 }
        pointsSinceMerge += 1
        // The jitter keeps series that began together from all merging in the same interval.
        if packed.count > allowance || pointsSinceMerge >= Series.pointsPerMerge + packed.count % 8 {
            merge(allowance: allowance)
        }
    }

    mutating func merge(allowance: Int) { replace(with: points, allowance: allowance) }

    /// Merges points by age, halving the resolution until they fit in 3/4 of `allowance` or it is at its coarsest.
    mutating func replace(with points: [Point], allowance: Int) {
        let key = unroutableKey
        var points = points
        var coarseness = 1
        repeat {
            points = Series.merged(points, coarseness: coarseness)
            self = Series(points)
            coarseness *= 2
        } while packed.count > allowance * 3 / 4 && coarseness * ClusterHistory.interval <= ClusterHistory.span
        unroutableKey = key
    }

    func exceeds(_ allowance: Int) -> Bool { packed.count > allowance }

    private static func merged(_ points: [Point], coarseness: Int) -> [Point] {
        guard let now = points.last?.end else { return [] }
        var merged = [Point]()
        var previous: (step: Int, number: Int)?
        for point in points {
            let step = resolutions.first { now - point.end < $0.age }.map { $0.step * coarseness } ?? lastTime
            let bucket = (step: step, number: (point.end + step - 1) / step)
            if let previous, previous == bucket {
                merged[merged.count - 1].end = point.end
                merged[merged.count - 1].readings.follow(by: point.readings)
            } else {
                merged.append(point)
            }
            previous = bucket
        }
        return merged
    }

    // MARK: Encoding

    private mutating func pack(_ point: Point, into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(point.end - end))
        writer.writeVarint(UInt64(point.end - max(point.start, end)))
        point.readings.encode(into: &writer)
        end = point.end
    }

    private static func unpack(_ bytes: UnsafeRawBufferPointer) throws(DecodingFailure) -> [Point] {
        var reader = ByteReader(bytes)
        var points = [Point]()
        var end = 0
        while !reader.isAtEnd {
            let endDelta = try reader.readVarint()
            let length = try reader.readVarint()
            guard length > 0, length <= endDelta, endDelta <= UInt64(lastTime - end) else {
                throw .invalid("times of a history")
            }
            end += Int(endDelta)
            points.append(Point(start: end - Int(length), end: end, try Readings(decoding: &reader)))
        }
        return points
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(packed.count))
        writer.write(packed)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(try Series.unpack(try reader.readLengthPrefixed(limit: 1 << 17)))
    }
}
