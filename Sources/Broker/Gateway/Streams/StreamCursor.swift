import Primitives
package import StreamLog
package import Topology

/// Reads a stream, or the history of a queue, in order and across failovers. It reads only when its owner asks for a
/// chunk, so a consumer without credit costs no reads. The chunks that it holds belong to `StreamReaders`, which may
/// evict them.
///
/// The owner has to call `close`, and to check the user's permission again when permissions change.
package final class StreamCursor {
    private static let readSizes = (16 << 10)...StreamRequest.readLimit

    package let queue: QueueRecord
    /// The offset that the consumer asked for. The first chunk starts there, unless that would split a sub-batch or the
    /// record has been removed.
    package let startOffset: UInt64
    /// The offset of the first record that has not been consumed.
    package private(set) var position: UInt64
    /// Called when chunks have arrived. It must not use the cursor before it returns.
    package var onChunks: (() -> Void)?
    /// Called when the node needs the memory of the current chunk. The owner must drop its own references to it.
    var onEvicted: (() -> Void)?
    /// Called when the stream has been deleted. The cursor is closed by then.
    package var onEnd: (() -> Void)?

    let id: UInt64
    private let readers: StreamReaders
    private let stream: StreamReaders.Stream
    /// The run that holds `position`, and the index of that chunk in it.
    private var current: (run: ChunkRun, index: Int)?
    private var nextRun: ChunkRun?
    private var awaitedOffset: UInt64?
    /// The bytes to request per read. It shrinks when runs are evicted unconsumed, and grows when they are consumed.
    private var readSize = StreamCursor.readSizes.upperBound
    /// Read-ahead starts only after the consumer has finished a run, and stops after an eviction.
    private var readsAhead = false
    private var isClosed = false

    init(_ queue: QueueRecord, from offset: UInt64, _ status: StreamStatus, readers: StreamReaders) {
        self.queue = queue
        self.readers = readers
        startOffset = offset
        position = offset
        id = readers.nextNumber()
        stream = readers.stream(queue.group, status)
        readers.add(self, to: stream)
    }

    /// The end of the stream, at most about two seconds ago.
    package var endOffset: UInt64 { stream.endOffset }
    /// The first offset of the newest chunk at that time.
    package var lastChunkOffset: UInt64 { stream.lastChunkOffset }

    /// Whether no record is left before `endOffset`.
    var isAtEnd: Bool { !stream.hasRecords(from: position) }

    /// Calls `done` when `endOffset` covers everything that has been confirmed, or when the leader has not answered.
    func refreshEnd(_ done: @escaping () -> Void) { readers.refreshEnd(of: stream, done) }

    // MARK: Consuming

    /// The next chunk, if it is in memory.
    package var peek: StreamChunk? { current.map { $0.run.chunks[$0.index].dropping(before: position) } }

    /// Returns the next chunk without consuming it. If it is not in memory, `onChunks` is called when it is.
    func load() -> StreamChunk? {
        if current == nil { fetch(position) }
        noteUse()
        return peek
    }

    /// Protects the current chunk from eviction for a while, and reads ahead if there is memory.
    func noteUse() {
        guard let run = current?.run else { return }
        run.lastUse = readers.now
        if readsAhead, nextRun == nil, awaitedOffset == nil, readers.allowsReadAhead { fetch(run.offsets.upperBound) }
    }

    /// Like `load`, but consumes the chunk.
    package func next() -> StreamChunk? {
        guard let chunk = load() else { return nil }
        advance(to: chunk.endOffset)
        return chunk
    }

    /// Consumes the records before an offset, which lies in the current chunk or at its end.
    func advance(to offset: UInt64) {
        position = max(position, offset)
        guard let (run, index) = current, position >= run.chunks[index].endOffset else { return }
        guard index + 1 == run.chunks.count else {
            current = (run, index + 1)
            return
        }
        current = nextRun.take().map(findChunk)
        readSize = min(2 * readSize, StreamCursor.readSizes.upperBound)
        readsAhead = true
        readers.release(run, of: stream, by: self)
    }

    /// Stops reading. No callback follows.
    package func close() {
        guard !isClosed else { return }
        isClosed = true
        onChunks = nil
        onEvicted = nil
        onEnd = nil
        dropRuns()
        readers.remove(self, from: stream)
    }

    private func fetch(_ offset: UInt64) {
        guard awaitedOffset == nil, !isClosed else { return }
        awaitedOffset = offset
        if let run = readers.fetch(offset, of: stream, size: readSize, for: self) { receive(run) }
    }

    private func findChunk(in run: ChunkRun) -> (run: ChunkRun, index: Int) {
        (run, run.chunks.partitioningIndex { $0.endOffset > position })
    }

    private func dropRuns() {
        if let offset = awaitedOffset.take() { readers.cancelFetch(offset, of: stream, for: self) }
        for run in [current.take()?.run, nextRun.take()] { if let run { readers.release(run, of: stream, by: self) } }
    }

    // MARK: Events

    func receive(_ run: ChunkRun) {
        awaitedOffset = nil
        run.readers[id] = self
        if current == nil { current = findChunk(in: run) } else { nextRun = run }
    }

    /// Forgets a run that has been evicted. It is read again when the owner asks for its chunks.
    func runEvicted(_ run: ChunkRun) {
        readsAhead = false
        run.readers[id] = nil
        if nextRun === run { nextRun = nil }
        guard current?.run === run else { return }
        current = nil
        readSize = max(readSize / 4, StreamCursor.readSizes.lowerBound)
        dropRuns()
        onEvicted?()
    }

    func streamDeleted() {
        let notify = onEnd
        close()
        notify?()
    }
}
