import Primitives
package import StreamLog
package import Topology

/// Reads a stream, or the history of a queue, in order and across failovers. It reads ahead by at most about 2 MiB, so
/// a consumer applies back-pressure by not calling `next`.
///
/// The owner has to call `close`, and to check the user's permission again when permissions change.
package final class StreamCursor {
    package let queue: QueueRecord
    /// The offset that the consumer asked for. The first chunk starts there, unless that would split a sub-batch or the
    /// record has been removed.
    package let startOffset: UInt64
    /// The offset after the last chunk that `next` has returned.
    package private(set) var position: UInt64
    /// The end of the stream, at most about two seconds ago.
    package private(set) var endOffset: UInt64
    /// The first offset of the newest chunk at that time.
    private(set) var lastChunkOffset: UInt64 = 0
    /// Records that retention removed before this cursor reached them.
    package private(set) var skippedCount: UInt64 = 0
    /// Called when chunks have arrived.
    package var onChunks: (() -> Void)?
    /// Called when the stream has been deleted. The cursor is closed by then.
    package var onEnd: (() -> Void)?

    private let requests: StreamRequests
    private var registration: UInt64?
    private var request: UInt64?
    private var buffer = Ring<StreamChunk>()
    private var bufferedBytes = 0
    /// The offset after the last buffered chunk.
    private var readOffset: UInt64

    init(_ queue: QueueRecord, from offset: UInt64, _ status: StreamStatus, requests: StreamRequests) {
        (self.queue, self.requests) = (queue, requests)
        (startOffset, position, readOffset, endOffset) = (offset, offset, offset, status.nextOffset)
        registration = requests.register(self)
        readAhead()
    }

    var group: GroupID { queue.group }
    /// Whether it has read ahead as far as it may.
    var isStalled: Bool { request == nil }

    /// The chunk that `next` would return.
    package var peek: StreamChunk? { buffer.first }

    /// Returns the next chunk; nil if none has arrived yet.
    package func next() -> StreamChunk? {
        guard let chunk = buffer.popFirst() else { return nil }
        bufferedBytes -= chunk.footprint
        position = chunk.endOffset
        if buffer.isEmpty { buffer.removeAll() }
        readAhead()
        return chunk
    }

    /// Stops reading. No callback follows.
    package func close() {
        if let request = request.take() { requests.cancel(request) }
        if let registration = registration.take() { requests.unregister(registration) }
        (buffer, bufferedBytes, onChunks, onEnd) = (Ring(), 0, nil, nil)
    }

    func streamDeleted() {
        let notify = onEnd
        close()
        notify?()
    }

    func note(_ status: StreamStatus) {
        endOffset = max(endOffset, status.nextOffset)
        lastChunkOffset = max(lastChunkOffset, status.lastChunkOffset)
    }

    private func readAhead() {
        guard request == nil, registration != nil else { return }
        let limit = requests.readLimit
        guard bufferedBytes < limit else { return }
        request = requests.ask(.read(from: readOffset, byteLimit: limit), of: group) { [self] result in
            request = nil
            switch result {
            case .success(.chunks(let chunks, let status)): take(chunks, status)
            case .failure(.streamDeleted): streamDeleted()
            case .success, .failure(.timedOut): readAhead()
            }
        }
    }

    private func take(_ chunks: [StreamChunk], _ status: StreamStatus) {
        note(status)
        for chunk in chunks where chunk.endOffset > readOffset {
            skippedCount += chunk.firstOffset - min(chunk.firstOffset, readOffset)
            readOffset = chunk.endOffset
            bufferedBytes += chunk.footprint
            buffer.append(chunk)
        }
        readAhead()
        if !buffer.isEmpty { onChunks?() }
    }
}
