import Primitives

/// The points of one subject, packed: some 15 bytes each for a busy queue. The older they are, the more of them are
/// merged into one.
package struct Series: Sendable {
    /// Up to which age points cover how many seconds. All that is older is one point.
    private static let resolutions: [(age: Int, step: Int)] = [
        (600, ClusterHistory.interval), (7_200, 60), (ClusterHistory.span, 600),
    ]
    /// Points are merged when so many have come.
    private static let patience = 24
    /// No time is later: the year 36812.
    static let lastTime = 1 << 40

    /// For each point: its end as the distance from the one before, its length, its readings.
    private var packed: [UInt8] = []
    private var lastOffset = 0
    private var unmerged = 0
    /// Of the last point; 0 without any.
    private(set) var end = 0
    /// Of an exchange: a routing key for which it lately found no queue.
    package internal(set) var lostKey: String?

    package init() {}

    /// - Parameter points: oldest first; those that do not end behind the one before are left out.
    init(_ points: [Point]) {
        var writer = ByteWriter()
        for point in points where point.end > end {
            lastOffset = writer.count
            pack(point, into: &writer)
        }
        packed = writer.withUnsafeBytes { [UInt8]($0) }
    }

    /// Bytes of memory, with its place in a dictionary.
    var size: Int { 192 + packed.capacity + (lostKey?.utf8.count ?? 0) }

    /// Oldest first.
    package var points: [Point] {
        // They were packed here.
        (try? packed.withUnsafeBytes { try Series.unpack($0) }) ?? []
    }

    /// The readings of the last point; zeros without any.
    var last: Readings {
        let tail = try? packed.withUnsafeBytes {
            try Series.unpack(UnsafeRawBufferPointer(rebasing: $0[lastOffset...]))
        }
        return tail?.last?.readings ?? Readings()
    }

    /// Adds a point that ends behind the last.
    /// - Parameter allowance: most bytes that the points may take.
    mutating func append(_ point: Point, allowance: Int) {
        var writer = ByteWriter()
        pack(point, into: &writer)
        lastOffset = packed.count
        // An array would double.
        let needed = packed.count + writer.count
        if needed > packed.capacity { packed.reserveCapacity(needed + needed / 8) }
        writer.withUnsafeBytes { packed += $0 }
        unmerged += 1
        // Series that began together take turns.
        if packed.count > allowance || unmerged >= Series.patience + packed.count % 8 { merge(allowance: allowance) }
    }

    /// Merges points by their ages, and more coarsely until they leave some of the allowance.
    mutating func merge(allowance: Int) {
        let key = lostKey
        var (points, coarseness) = (points, 1)
        repeat {
            points = Series.merged(points, coarseness: coarseness)
            self = Series(points)
            coarseness *= 2
        } while packed.count > allowance * 3 / 4 && coarseness * ClusterHistory.interval <= ClusterHistory.span
        lostKey = key
    }

    func exceeds(_ allowance: Int) -> Bool { packed.count > allowance }

    private static func merged(_ points: [Point], coarseness: Int) -> [Point] {
        guard let now = points.last?.end else { return [] }
        var merged = [Point]()
        var previous: (step: Int, number: Int)?
        for point in points {
            let step = resolutions.first { now - point.end < $0.age }.map { $0.step * coarseness } ?? lastTime
            let stretch = (step: step, number: (point.end + step - 1) / step)
            if let previous, previous == stretch {
                merged[merged.count - 1].end = point.end
                merged[merged.count - 1].readings.follow(by: point.readings)
            } else {
                merged.append(point)
            }
            previous = stretch
        }
        return merged
    }

    // MARK: Bytes

    private mutating func pack(_ point: Point, into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(point.end - end))
        writer.writeVarint(UInt64(point.end - max(point.start, end)))
        point.readings.encode(into: &writer)
        end = point.end
    }

    private static func unpack(_ bytes: UnsafeRawBufferPointer) throws(DecodingFailure) -> [Point] {
        var (reader, points, end) = (ByteReader(bytes), [Point](), 0)
        while !reader.isAtEnd {
            let (distance, length) = (try reader.readVarint(), try reader.readVarint())
            guard length > 0, length <= distance, distance <= UInt64(lastTime - end) else {
                throw .invalid("times of a history")
            }
            end += Int(distance)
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
