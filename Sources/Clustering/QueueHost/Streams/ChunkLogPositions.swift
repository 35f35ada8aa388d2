import LogStore
import Primitives
import Replication
import StreamLog

/// Tracks where a stream's unwritten chunks lie in the node log, so that the stream's files can refer to that data
/// instead of copying it.
struct ChunkLogPositions {
    /// A replica may apply an entry before its own log has synced it. A write waits this long for that sync.
    private static let syncTimeout = Interval.milliseconds(250)
    static let pollInterval = Interval.milliseconds(5)

    private struct Origin {
        let index: LogIndex
        let term: Term
        /// The position of the data in the encoded entry.
        let start: Int
    }

    /// The origin of each unwritten chunk; nil if its data must be copied.
    private var origins = Ring<Origin?>()
    /// When to stop waiting for the oldest chunk's entry to be synced. After it, data is copied until the log catches
    /// up.
    private var deadline: Instant?

    mutating func add(_ append: StreamAppend, of entry: Entry, mayShare: Bool) {
        guard mayShare, case .bodies(let range) = append.source else { return origins.append(nil) }
        let start = EntryHeader.size + entry.header.headersLength + range.lowerBound
        origins.append(Origin(index: entry.index, term: entry.term, start: start))
    }

    mutating func removeFirst(_ count: Int) {
        invariant(count <= origins.count, "each unwritten chunk has an origin")
        for _ in 0..<count { origins.popFirst() }
        if origins.isEmpty { origins.removeAll() }
    }

    /// Returns the log position of each of the oldest chunks that can be written now; nil for one that must be copied.
    mutating func places(in replica: ReplicaHandle?, now: Instant) -> [LogDataPosition?] {
        var places: [LogDataPosition?] = []
        for position in 0..<origins.count {
            guard let origin = origins[position], let replica else {
                places.append(nil)
                continue
            }
            if let location = replica.location(of: origin.index) {
                deadline = nil
                let isUsable = location.term == origin.term && location.offset > 0 && !replica.isDamaged(origin.index)
                let place = LogDataPosition(segment: location.segment, position: Int(location.offset) + origin.start)
                places.append(isUsable ? place : nil)
            } else {
                if position == 0 && deadline == nil { deadline = now + Self.syncTimeout }
                guard now >= deadline ?? .distantFuture else { break }
                places.append(nil)
            }
        }
        return places
    }
}
