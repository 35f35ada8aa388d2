import Primitives
import StreamLog

/// Remembers which log entries hold a replica's records until a snapshot releases them, so that the replica can repair
/// its files from its own log.
struct LoggedAppends {
    /// The limit on the appends that all of a node's streams remember. Beyond it, each new one evicts an older one.
    private static let limit = 131_072

    private unowned let service: StreamService
    /// Consecutive appends, without their message data.
    private var appends = Ring<StreamAppend>()

    init(_ service: StreamService) { self.service = service }

    var start: UInt64? { appends.first?.chunk.firstOffset }

    mutating func add(_ append: StreamAppend) {
        var append = append
        // Copy the filter, because a slice would keep its whole entry in memory.
        if !append.chunk.filter.isEmpty { append.chunk.filter = append.chunk.filter.compacted() }
        appends.append(append)
        if service.loggedAppendCount < LoggedAppends.limit {
            service.loggedAppendCount += 1
        } else {
            appends.popFirst()
        }
    }

    mutating func forget(before offset: UInt64) {
        invariant(appends.count <= service.loggedAppendCount, "the shard counts all remembered appends")
        while let start, start < offset {
            appends.popFirst()
            service.loggedAppendCount -= 1
        }
        if appends.isEmpty { appends = Ring() }
    }

    func appends(in offsets: Range<UInt64>, limit: Int) -> [StreamAppend] {
        let position = (0..<appends.count).partitioningIndex { appends[$0].chunk.endOffset > offsets.lowerBound }
        return (position..<min(appends.count, position + limit)).map { appends[$0] }.filter {
            $0.chunk.firstOffset < offsets.upperBound
        }
    }
}
