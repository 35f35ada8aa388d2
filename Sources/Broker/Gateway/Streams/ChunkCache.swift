import Primitives

/// The stream chunks that one event loop has in memory, in runs (`ChunkRun`), and their eviction policy.
struct ChunkCache {
    /// While memory is needed, a run is evicted if its readers have not used it for this long.
    private static let idleTime = Interval.milliseconds(100)
    /// A run is also evicted at this age, so that slow readers cannot starve waiting ones.
    private static let maxAge = Interval.seconds(1)

    private(set) var bytes = 0
    /// The runs of each stream, ordered by their first offset. They may overlap.
    private var runs: [GroupID: [ChunkRun]] = [:]
    /// Runs that lost their last reader, oldest first. Another reader may have found them since.
    private var unusedRuns = Ring<ChunkRun>()

    func run(of group: GroupID, holding offset: UInt64) -> ChunkRun? {
        guard let streamRuns = runs[group] else { return nil }
        let end = streamRuns.partitioningIndex { $0.offsets.lowerBound > offset }
        return streamRuns[..<end].suffix(4).last { $0.offsets.contains(offset) }
    }

    mutating func insert(_ run: ChunkRun) {
        let index = runs[run.group]?.partitioningIndex { $0.offsets.lowerBound > run.offsets.lowerBound } ?? 0
        runs[run.group, default: []].insert(run, at: index)
        bytes += run.bytes
    }

    /// Keeps a run without readers for cursors that are slightly behind, until `evictUnused` needs its memory.
    mutating func keepUnused(_ run: ChunkRun) { unusedRuns.append(run) }

    mutating func evict(_ run: ChunkRun) {
        guard !run.chunks.isEmpty else { return }
        if let start = runs[run.group]?.partitioningIndex(where: { $0.offsets.lowerBound >= run.offsets.lowerBound }),
            let index = runs[run.group]?[start...].firstIndex(where: { $0 === run })
        {
            runs[run.group]?.remove(at: index)
        }
        if runs[run.group]?.isEmpty == true { runs[run.group] = nil }
        bytes -= run.bytes
        run.chunks = []
    }

    mutating func evictUnused(downTo limit: Int) {
        while bytes > limit, let run = unusedRuns.popFirst() {
            if run.readers.isEmpty { evict(run) }
        }
        if bytes == 0 { unusedRuns.removeAll() }
    }

    /// The runs that may be taken from their readers, least recently used first.
    func evictable(now: Instant) -> [ChunkRun] {
        runs.values.joined()
            .filter { now - $0.lastUse >= ChunkCache.idleTime || now - $0.arrival >= ChunkCache.maxAge }
            .sorted { ($0.lastUse, $0.group, $0.offsets.lowerBound) < ($1.lastUse, $1.group, $1.offsets.lowerBound) }
    }
}
