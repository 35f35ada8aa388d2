import LogStore
import Primitives
import QuorumQueue
import Replication
import StreamLog
import Topology

/// Copies a replica's new records from the log to its files, and keeps the newest in memory for readers.
///
/// The Raft log is the journal. The files are written in large batches that no client waits for, and are synced only
/// before a snapshot releases the log entries.
///
///     files ……………………………………………… writtenEnd
///                  recent ………………………………………………… availableEnd
///                                                    waiting ……… the machine's next offset
final class StreamWriter {
    /// A write starts at this many bytes, or after this time.
    private static let batchBytes = 256 << 10
    private static let batchDelay = Interval.seconds(1)
    /// The maximum bytes of written chunks that one stream caches for its readers.
    private static let cacheLimit = 4 << 20
    /// Applying entries pauses while this many appends wait. The limit is higher while writes fail, because a full disk
    /// needs the next trim command to be applied.
    private static let waitingLimit = 4_096
    private static let waitingLimitWhileFailing = 262_144
    /// Snapshots, each of which syncs the files, are at least this far apart in bytes or in time.
    private static let syncBytes = 32 << 20
    private static let syncInterval = Interval.milliseconds(500)

    private unowned let stream: StreamReplica
    private unowned let service: StreamService
    /// Appends whose messages have not been taken from the log yet.
    private var waitingAppends = Ring<StreamAppend>()
    /// Consecutive chunks that end at `availableEnd`. The first `writtenCount` of them are in the files.
    private var recentChunks = Ring<StreamChunk>()
    private var writtenCount = 0
    private var origins = ChunkLogPositions()
    private var unwrittenBytes = 0
    private var writtenBytes = 0
    /// The end offset of the records passed to the files. Any earlier record that the files lack must be repaired.
    private(set) var writtenEnd: UInt64 = 0
    /// The end offset of the records that readers can get.
    private(set) var availableEnd: UInt64 = 0

    /// Increases with each `restart`, so that the result of an earlier write is ignored.
    private var generation = 0
    private var isJobRunning = false
    /// When the unwritten chunks are written at the latest, or a failed job is repeated.
    private var writeAt = Instant.distantFuture
    private var isFailing = false
    private var pendingPersist: (through: UInt64, done: () -> Void)?
    /// The log still holds the records from this offset on.
    private(set) var syncedEnd: UInt64 = 0 { didSet { logged.forget(before: syncedEnd) } }
    var logged: LoggedAppends
    /// The earliest time at which to repeat a sync that found records missing.
    private var syncAt = Instant.zero
    private var bytesSinceSync = 0
    private var lastSync = Instant.zero
    private var source = EntrySource()

    /// Entries that were read back from the log for `waitingAppends`.
    private struct EntrySource {
        var entries: [LogIndex: Entry] = [:]
        var read: UInt64?
        var failures = 0
    }

    init(_ stream: StreamReplica) {
        self.stream = stream
        service = stream.service
        logged = LoggedAppends(stream.service)
    }

    private var now: Instant { stream.host.now }

    var nextOffset: UInt64 { waitingAppends.last?.chunk.endOffset ?? availableEnd }

    /// Discards the buffered records and continues at `offset`. The files should hold all earlier records.
    func restart(at offset: UInt64) {
        release()
        syncedEnd = offset
        writtenEnd = offset
        availableEnd = offset
        bufferWaitingAppends()
    }

    func release() {
        account(unwritten: -unwrittenBytes, written: -writtenBytes)
        waitingAppends = Ring()
        recentChunks = Ring()
        writtenCount = 0
        source = EntrySource()
        origins = ChunkLogPositions()
        logged.forget(before: .max)
        generation += 1
    }

    private func account(unwritten: Int, written: Int) {
        unwrittenBytes += unwritten
        writtenBytes += written
        service.unwrittenBytes += unwritten
        service.writtenBytes += written
        invariant(
            unwrittenBytes >= 0 && unwrittenBytes <= service.unwrittenBytes, "the shard counts all unwritten chunks")
        invariant(writtenBytes >= 0 && writtenBytes <= service.writtenBytes, "the shard counts all cached chunks")
    }

    // MARK: Taking messages from the log

    func add(_ appends: [StreamAppend], of entry: Entry) {
        var size = 0
        for append in appends {
            waitingAppends.append(append)
            if case .bodies(let range) = append.source { size += range.count }
        }
        // Keep slices of the entry only if its chunks fill much of the buffer, which may hold another entry too.
        bufferWaitingAppends(entry, sharesMemory: appends.count > 1 && entry.bodies.heldByteCount <= 3 * size)
    }

    private var isOverBudget: Bool { service.unwrittenBytes >= service.memoryLimit }

    /// - Parameter sharesMemory: Whether the chunks of `current` may keep slices of its buffer instead of copies.
    private func bufferWaitingAppends(_ current: Entry? = nil, sharesMemory: Bool = false) {
        guard let queue = stream.queue else { return }
        // A stream without unwritten chunks may buffer one even over budget, so that other streams cannot starve it.
        while let next = waitingAppends.first, !isOverBudget || unwrittenBytes == 0 {
            let index = next.index
            if let entry = current?.index == index
                ? current : source.entries[index] ?? queue.replica.cachedEntry(at: index),
                let chunk = next.chunk(from: entry, in: queue, sharesMemory: sharesMemory && current?.index == index)
            {
                buffer(chunk)
                origins.add(next, of: entry, mayShare: stream.host.topology.hasReachedFloor)
                logged.add(next)
            } else if source.failures < 3 {
                readEntries(for: queue)
                break
            } else {
                // The log has lost the entry. Its records become a gap, which is fetched from another replica.
                guard unwrittenBytes == 0 else { break }
                evict(keeping: 0)
                writtenEnd = next.chunk.endOffset
                availableEnd = next.chunk.endOffset
                source.failures = 0
                syncedEnd = writtenEnd
                stream.refreshInventory()
            }
            waitingAppends.popFirst()
        }
        write()
        let limit = isFailing ? StreamWriter.waitingLimitWhileFailing : StreamWriter.waitingLimit
        let isBehind = waitingAppends.count >= limit || !isFailing && !waitingAppends.isEmpty && isOverBudget
        queue.replica.pauseApplying(isBehind)
    }

    private func buffer(_ chunk: StreamChunk) {
        if unwrittenBytes == 0 && !isFailing { writeAt = now + StreamWriter.batchDelay }
        recentChunks.append(chunk)
        availableEnd = chunk.endOffset
        account(unwritten: chunk.footprint, written: 0)
        bytesSinceSync += chunk.footprint
    }

    private func readEntries(for queue: HostedQueue) {
        guard source.read == nil else { return }
        // After a failure, read only one entry, so that damage in a later entry is not counted against this one.
        source.read = queue.replica.readFirstEntries(of: waitingAppends.prefix(source.failures == 0 ? 1_024 : 1))
        guard source.read == nil else { return }
        source.failures += 1
        stream.wake(at: now + .milliseconds(100))
    }

    /// Handles a completed log read. Returns false if this stream did not start it.
    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) -> Bool {
        guard source.read == id else { return stream.repair.entriesRead(id, result) }
        source.read = nil
        source.entries = result.entriesByIndex(reportingDamageTo: stream.queue?.replica)
        let isUsable = waitingAppends.first.map { source.entries[$0.index] != nil } ?? true
        source.failures = isUsable ? 0 : source.failures + 1
        if isUsable { bufferWaitingAppends() }
        stream.wake(at: now + (isUsable ? StreamWriter.batchDelay : .milliseconds(100)))
        stream.server.stateChanged()
        return true
    }

    // MARK: Writing

    private func write() {
        guard !isJobRunning else { return }
        if isFailing && now < writeAt { return stream.wake(at: writeAt) }
        let end = pendingPersist.flatMap { $0.through > writtenEnd ? $0.through : nil }
        if pendingPersist != nil && end == nil {
            if now >= syncAt { return sync() }
            stream.wake(at: syncAt)
        }
        guard unwrittenBytes > 0 else { return }
        let isUrgent = end != nil || isOverBudget || source.failures > 0
        guard isUrgent || unwrittenBytes >= StreamWriter.batchBytes || now >= writeAt else {
            return stream.wake(at: writeAt)
        }
        let places = origins.places(in: stream.queue?.replica, now: now)
        guard !places.isEmpty else { return stream.wake(at: now + ChunkLogPositions.pollInterval) }
        // End the batch at the pending snapshot's offset: a restart replays from there, so a write must begin there.
        let readyPositions = writtenCount..<writtenCount + places.count
        let chunks = readyPositions.lazy.map { self.recentChunks[$0] }.prefix { $0.firstOffset < end ?? .max }
        let batch = Array(chunks)
        let limits = stream.segmentLimits
        let generation = generation
        isJobRunning = true
        // Insert instead of appending, which would discard the later records fetched for a leader's snapshot.
        let isBehindFetched = writtenEnd < stream.repair.fetchedEnd
        let work: StreamJob.Work = isBehindFetched ? .insert(batch, limits) : .append(batch, places, limits)
        stream.submit(work) { [unowned self] result in
            finishJob(isSuccess: result.failure == nil)
            if generation == self.generation && !isFailing { noteWritten(batch) }
            bufferWaitingAppends()
            stream.server.stateChanged()
        }
    }

    private func finishJob(isSuccess: Bool) {
        invariant(isJobRunning, "a stream has one write or sync in progress at a time")
        isJobRunning = false
        isFailing = !isSuccess
        writeAt = isFailing ? now + StreamWriter.batchDelay : min(writeAt, now + StreamWriter.batchDelay)
    }

    private func noteWritten(_ chunks: [StreamChunk]) {
        let size = chunks.reduce(0) { $0 + $1.footprint }
        account(unwritten: -size, written: size)
        writtenCount += chunks.count
        invariant((unwrittenBytes == 0) == (writtenCount == recentChunks.count), "the unwritten bytes match the chunks")
        origins.removeFirst(chunks.count)
        writtenEnd = chunks.last?.endOffset ?? writtenEnd
        writeAt = now + StreamWriter.batchDelay
        let keepsCache = stream.server.hasReaders && service.writtenBytes <= service.memoryLimit
        evict(keeping: keepsCache ? StreamWriter.cacheLimit : 0)
        if keepsCache { stream.wake(at: writeAt) }
    }

    private func evict(keeping limit: Int) {
        while writtenBytes > limit, let chunk = recentChunks.popFirst() {
            invariant(writtenCount > 0, "only chunks that are in the files are evicted")
            writtenCount -= 1
            account(unwritten: 0, written: -chunk.footprint)
        }
        if recentChunks.isEmpty && limit == 0 { recentChunks.removeAll() }
    }

    func timerFired() {
        if now >= writeAt { evict(keeping: 0) } else if writtenBytes > 0 { stream.wake(at: writeAt) }
        bufferWaitingAppends()
        if waitingAppends.isEmpty {
            waitingAppends = Ring()
            source.entries = [:]
        }
        stream.server.stateChanged()
    }

    // MARK: Snapshots

    /// Whether a snapshot should wait, because the files were synced a moment ago.
    var defersSnapshot: Bool {
        bytesSinceSync < StreamWriter.syncBytes && now - lastSync < StreamWriter.syncInterval
    }

    /// Writes and syncs all applied records, then calls `done`, so that a snapshot can release their log entries.
    func persist(then done: @escaping () -> Void) {
        bytesSinceSync = 0
        lastSync = now
        guard !service.planted(.snapshotBeforeStreamSync) else { return done() }
        pendingPersist = (nextOffset, done)
        write()
    }

    private func sync() {
        invariant(
            !isJobRunning && pendingPersist.map { $0.through <= writtenEnd } ?? false,
            "a snapshot's records are written before they are synced")
        isJobRunning = true
        stream.submit(.sync) { [unowned self] result in
            // A failed write-back may have lost records. Keep them in the log until they are repaired or replayed.
            let gap = stream.firstGap(from: syncedEnd, to: pendingPersist?.through ?? 0)
            finishJob(isSuccess: result.failure == nil)
            if gap != nil { syncAt = now + StreamWriter.batchDelay }
            if !isFailing, gap == nil, let (through, done) = pendingPersist.take() {
                syncedEnd = max(syncedEnd, through)
                done()
            }
            bufferWaitingAppends()
        }
    }

    // MARK: Reading

    /// Returns about `byteLimit` bytes of chunks from an offset below `availableEnd`; nil if they have left memory.
    func chunks(from offset: UInt64, byteLimit: Int) -> [StreamChunk]? {
        guard let first = recentChunks.first, first.firstOffset <= offset else { return nil }
        var position = (0..<recentChunks.count).partitioningIndex { recentChunks[$0].endOffset > offset }
        var chunks: [StreamChunk] = []
        var size = 0
        while position < recentChunks.count && size < byteLimit {
            chunks.append(recentChunks[position])
            size += recentChunks[position].footprint
            position += 1
        }
        // Copy chunks that would pin a much larger buffer, because the reader's quota counts only their size.
        for index in 0..<chunks.count where chunks[index].data.heldByteCount > 2 * size {
            chunks[index] = chunks[index].withOwnMemory
        }
        return chunks
    }

    /// Returns the oldest chunk that is not in the files and whose time is not before `time`.
    func firstUnwritten(from time: WallTime) -> (offset: UInt64, time: WallTime)? {
        let position = (writtenCount..<recentChunks.count).partitioningIndex { recentChunks[$0].time >= time }
        let later = (0..<waitingAppends.count).partitioningIndex { waitingAppends[$0].chunk.time >= time }
        let chunk =
            position < recentChunks.count
            ? recentChunks[position] : later < waitingAppends.count ? waitingAppends[later].chunk : nil
        return chunk.map { ($0.firstOffset, $0.time) }
    }
}

extension ReplicaHandle {
    /// Starts reading the entries of consecutive appends, up to about the size of one full entry together.
    ///
    /// - Returns: the ID of the read, or nil if the log does not have the first entry.
    func readFirstEntries(of appends: some Sequence<StreamAppend>) -> UInt64? {
        var locations: [EntryLocation] = []
        var size = 0
        for append in appends where append.index != locations.last?.index {
            guard size < EntryHeader.sizeLimit, let location = location(of: append.index) else { break }
            locations.append(location)
            size += Int(location.length)
        }
        return locations.isEmpty ? nil : read(locations)
    }
}

extension Result<[Entry], EntryReadFailure> {
    func entriesByIndex(reportingDamageTo replica: ReplicaHandle?) -> [LogIndex: Entry] {
        if case .failure(.damaged(let location)) = self { replica?.reportDamage(at: location) }
        return Dictionary(((try? get()) ?? []).map { ($0.index, $0) }) { first, _ in first }
    }
}

extension StreamAppend {
    /// Completes the chunk with the messages of its entry.
    func chunk(from entry: Entry, in queue: HostedQueue, sharesMemory: Bool = false) -> StreamChunk? {
        var chunk = chunk
        switch source {
        case .bodies, .compressed:
            guard let data = data(in: entry.bodies) else { return nil }
            chunk.data = data
        case .messages(let ordinals):
            let table = queue.table(of: entry)
            let messages = ordinals.compactMap { table[$0] }
            guard messages.count == ordinals.count, let first = messages.first, let last = messages.last else {
                return nil
            }
            chunk.lengths = messages.map { UInt32($0.length) }
            chunk.data = entry.bodies[first.offset..<last.range.upperBound]
        }
        if sharesMemory, case .bodies = source { return chunk }
        return chunk.withOwnMemory
    }
}

extension StreamChunk {
    /// The chunk, copied if necessary so that it retains at most twice its own size in memory.
    var withOwnMemory: StreamChunk {
        guard data.heldByteCount > 2 * footprint else { return self }
        var chunk = self
        chunk.data = data.compacted()
        chunk.filter = filter.compacted()
        return chunk
    }
}
