import Primitives
import StreamLog
import Topology

/// Reads chunks for the cursors of one event loop, within one memory budget.
///
/// Cursors at the same offset share one read, and its chunks. A read of records that exist reserves memory first, and
/// waits for its turn if there is none. A read at the end of a stream reserves nothing, because it may stay open for
/// hours, and its result is no larger than what publishers have just sent.
final class StreamReaders {
    /// While reads are waiting for memory, each read is limited to one block of the stream's files.
    private static let contendedReadSize = 256 << 10
    /// A slower read releases its reservation, so that a slow replica delays only its own readers.
    private static let reservationTime = Interval.seconds(1)
    /// The interval for refreshing the end offset of streams that have no read pending at their end.
    private static let statusInterval = Interval.seconds(2)

    /// The state that the cursors of one stream share.
    final class Stream {
        let group: GroupID
        /// The end of the stream and the first offset of its newest chunk, at most about two seconds ago.
        fileprivate(set) var endOffset: UInt64 = 0
        fileprivate(set) var lastChunkOffset: UInt64 = 0
        private var firstOffset: UInt64 = 0
        fileprivate var cursors: [UInt64: StreamCursor] = [:]
        fileprivate var reads: [UInt64: Read] = [:]
        /// The largest chunk size in the last read, if any: an estimate of how far a read may exceed its limit.
        fileprivate var chunkSize: Int?

        fileprivate init(_ group: GroupID) { self.group = group }

        func hasRecords(from offset: UInt64) -> Bool { max(offset, firstOffset) < endOffset }

        fileprivate func update(_ status: StreamStatus) {
            firstOffset = max(firstOffset, status.firstOffset)
            endOffset = max(endOffset, status.nextOffset)
            lastChunkOffset = max(lastChunkOffset, status.lastChunkOffset)
        }
    }

    fileprivate final class Read {
        let stream: Stream
        let offset: UInt64
        let size: Int
        /// The cursors that wait for this read; empty once it has ended.
        var cursors: [UInt64: StreamCursor] = [:]
        var request: UInt64?
        var reservedBytes = 0
        var reservedAt = Instant.zero
        /// Whether the read is in `waitingReads` or `failedReads`. A late answer may arrive meanwhile.
        var isQueued = false

        init(_ stream: Stream, from offset: UInt64, size: Int) {
            self.stream = stream
            self.offset = offset
            self.size = size
        }
    }

    private unowned let gateway: GatewayContext
    private unowned let requests: StreamRequests
    private let budget: Int
    private var cache = ChunkCache()
    private var streams: [GroupID: Stream] = [:]
    private var reservedBytes = 0
    private var reservations = Ring<(read: Read, since: Instant)>()
    private var waitingReads = Ring<Read>()
    /// Reads that no replica could answer. They queue up again at the next tick.
    private var failedReads: [Read] = []
    private var nextStatus = Instant.zero

    init(_ gateway: GatewayContext, _ requests: StreamRequests) {
        self.gateway = gateway
        self.requests = requests
        budget = gateway.configuration.resourceLimits.streamReaders / max(1, gateway.configuration.eventLoops)
    }

    var now: Instant { gateway.now }

    /// Whether there is memory for chunks that no cursor needs yet.
    var allowsReadAhead: Bool {
        cache.evictUnused(downTo: budget / 2 - reservedBytes)
        return waitingReads.isEmpty && cache.bytes + reservedBytes <= budget / 2
    }

    // MARK: Cursors

    func nextNumber() -> UInt64 { gateway.nextNumber() }

    func stream(_ group: GroupID, _ status: StreamStatus) -> Stream {
        let stream = streams[group] ?? Stream(group)
        streams[group] = stream
        stream.update(status)
        return stream
    }

    func add(_ cursor: StreamCursor, to stream: Stream) { stream.cursors[cursor.id] = cursor }

    func remove(_ cursor: StreamCursor, from stream: Stream) {
        stream.cursors[cursor.id] = nil
        if stream.cursors.isEmpty { streams[stream.group] = nil }
    }

    /// Returns the run that holds an offset if it is in memory. Otherwise the cursor receives it later.
    func fetch(_ offset: UInt64, of stream: Stream, size: Int, for cursor: StreamCursor) -> ChunkRun? {
        if let run = cache.run(of: stream.group, holding: offset) { return run }
        if let read = stream.reads[offset] {
            read.cursors[cursor.id] = cursor
        } else {
            let read = Read(stream, from: offset, size: size)
            read.cursors[cursor.id] = cursor
            stream.reads[offset] = read
            enqueue(read)
        }
        return nil
    }

    func cancelFetch(_ offset: UInt64, of stream: Stream, for cursor: StreamCursor) {
        guard let read = stream.reads[offset] else { return }
        read.cursors[cursor.id] = nil
        guard read.cursors.isEmpty else { return }
        stream.reads[offset] = nil
        // A read with a reservation keeps it until the answer in flight has arrived.
        if read.reservedBytes == 0 { cancelRequest(of: read) }
    }

    func release(_ run: ChunkRun, of stream: Stream, by cursor: StreamCursor) {
        run.readers[cursor.id] = nil
        guard run.readers.isEmpty else { return }
        if stream.cursors.count > 1 { cache.keepUnused(run) } else { cache.evict(run) }
        if !waitingReads.isEmpty { startWaitingReads() }
    }

    func refreshEnd(of stream: Stream, _ done: @escaping () -> Void) {
        requests.ask(.resolve(.next), of: stream.group, timeout: StreamReaders.statusInterval) { result in
            if case .success(.position(_, let status)) = result { stream.update(status) }
            done()
        }
    }

    // MARK: Reads

    private func enqueue(_ read: Read) {
        guard !read.isQueued else { return }
        guard read.stream.hasRecords(from: read.offset) else { return send(read, size: read.size) }
        read.isQueued = true
        waitingReads.append(read)
        startWaitingReads()
    }

    private func startWaitingReads() {
        while let read = waitingReads.first {
            if read.cursors.isEmpty {
                waitingReads.popFirst()
                continue
            }
            if let run = cache.run(of: read.stream.group, holding: read.offset) {
                waitingReads.popFirst()
                cancelRequest(of: read)
                deliver(run, toCursorsOf: read)
                continue
            }
            let size = waitingReads.count > 1 ? min(read.size, StreamReaders.contendedReadSize) : read.size
            let neededBytes = size + (read.stream.chunkSize ?? budget / 4)
            cache.evictUnused(downTo: budget - reservedBytes - neededBytes)
            let usedBytes = cache.bytes + reservedBytes
            guard usedBytes + neededBytes <= budget || usedBytes <= budget / 2 else { return }
            waitingReads.popFirst()
            read.isQueued = false
            read.reservedBytes = neededBytes
            read.reservedAt = now
            reservedBytes += neededBytes
            reservations.append((read, now))
            if let request = read.request { requests.resume(request) } else { send(read, size: size) }
        }
    }

    private func send(_ read: Read, size: Int) {
        let onPause: (() -> Void)? = read.reservedBytes == 0 ? nil : { [self] in postpone(read) }
        let request = StreamRequest.read(from: read.offset, byteLimit: size)
        read.request = requests.ask(request, of: read.stream.group, onPause: onPause) { [self] result in
            read.request = nil
            endReservation(of: read)
            switch result {
            case .success(.chunks(let chunks, let status)): receive(chunks, status, for: read)
            case .failure(.streamDeleted): end(read.stream)
            case .success, .failure(.timedOut): postpone(read)
            }
            startWaitingReads()
        }
    }

    /// Releases the memory reservation of a read that no replica has answered. The request stays open for a late
    /// answer, because a slow disk could make every attempt time out.
    private func postpone(_ read: Read) {
        endReservation(of: read)
        if read.cursors.isEmpty {
            cancelRequest(of: read)
        } else if !read.isQueued {
            read.isQueued = true
            failedReads.append(read)
        }
        startWaitingReads()
    }

    private func cancelRequest(of read: Read) {
        if let request = read.request.take() { requests.cancel(request) }
    }

    private func endReservation(of read: Read) {
        reservedBytes -= read.reservedBytes
        read.reservedBytes = 0
    }

    private func receive(_ chunks: [StreamChunk], _ status: StreamStatus, for read: Read) {
        read.stream.update(status)
        guard !read.cursors.isEmpty else { return }
        guard let run = ChunkRun(chunks, of: read.stream.group, from: read.offset, now: now) else {
            return enqueue(read)
        }
        read.stream.chunkSize = chunks.lazy.map(\.footprint).max()
        cache.insert(run)
        deliver(run, toCursorsOf: read)
    }

    private func deliver(_ run: ChunkRun, toCursorsOf read: Read) {
        let cursors = read.cursors.values.sorted { $0.id < $1.id }
        read.cursors = [:]
        read.stream.reads[read.offset] = nil
        for cursor in cursors { cursor.receive(run) }
        for cursor in cursors { cursor.onChunks?() }
    }

    private func end(_ stream: Stream) {
        for cursor in stream.cursors.values.sorted(by: { $0.id < $1.id }) { cursor.streamDeleted() }
    }

    // MARK: Events

    private var streamsInOrder: [Stream] { streams.values.sorted { $0.group < $1.group } }

    func metadataChanged() {
        let deleted = streams.values.filter { gateway.node.topology.queue(group: $0.group) == nil }
        for stream in deleted.sorted(by: { $0.group < $1.group }) { end(stream) }
    }

    func tick(now: Instant) {
        while let first = reservations.first,
            first.read.reservedBytes == 0 || now - first.since >= StreamReaders.reservationTime
        {
            reservations.popFirst()
            if first.read.reservedAt == first.since { endReservation(of: first.read) }
        }
        for read in failedReads { waitingReads.append(read) }
        failedReads = []
        cache.evictUnused(downTo: 0)
        startWaitingReads()
        if !waitingReads.isEmpty || cache.bytes > budget { evictFromReaders(now: now) }
        if now >= nextStatus { refreshStatus(now: now) }
    }

    private func evictFromReaders(now: Instant) {
        for run in cache.evictable(now: now) where !waitingReads.isEmpty || cache.bytes > budget {
            let cursors = run.readers.values.sorted { $0.id < $1.id }
            cache.evict(run)
            for cursor in cursors { cursor.runEvicted(run) }
            startWaitingReads()
        }
    }

    /// Refreshes the end offsets, so that paused consumers report a current lag. A pending read at the end does so too.
    private func refreshStatus(now: Instant) {
        nextStatus = now + StreamReaders.statusInterval
        for stream in streamsInOrder where stream.reads[stream.endOffset] == nil {
            requests.ask(.read(from: 0, byteLimit: 0), of: stream.group, timeout: StreamReaders.statusInterval) {
                if case .success(.chunks(_, let status)) = $0 { stream.update(status) }
            }
        }
    }
}
