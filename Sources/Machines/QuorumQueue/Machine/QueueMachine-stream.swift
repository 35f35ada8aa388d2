import Primitives
package import StreamLog

// Streams reuse the queue's state machine for client sessions, but store their messages in `stream`.
extension QueueMachine {
    static let streamMarker: UInt8 = 0x53

    /// Whether this Raft group is a stream. False for a queue, even one that archives its messages in a stream.
    package var isStream: Bool { stream?.role == .stream }
    var archivesMessages: Bool { stream?.role == .history }

    /// The number that clients and operators see as ready messages. For a stream, that is all of its messages.
    package var reportedReadyCount: Int { isStream ? Int(stream?.messageCount ?? 0) : messagesReady }

    /// Appends the last `count` messages of an enqueue command to the stream. Their bodies end at the offset `end`.
    mutating func appendToStream(_ run: EnqueueRun, last count: Int, endingAt end: Int, of entry: Entry) {
        guard recordIfNew(run, of: entry) else { return }
        let addedCount = stream?.publish(count: count, length: run.length, at: end - count * run.length, of: entry) ?? 0
        if isStream { traffic.published += addedCount }
    }

    /// Appends the messages of a committed transaction, which may lie in an earlier entry.
    mutating func appendToStream(staged run: EnqueueRun, _ first: Position, of entry: Entry) {
        guard recordIfNew(run, of: entry) else { return }
        stream?.publish(Int(first.ordinal)..<Int(first.ordinal) + run.count, of: first.index)
        traffic.published += UInt64(run.count)
    }

    /// Records the command's publishing ID, if it has one. Returns false for a duplicate.
    @inline(__always)
    private mutating func recordIfNew(_ run: EnqueueRun, of entry: Entry) -> Bool {
        guard let id = run.options.publishingID else { return true }
        let floor = run.floor(in: entry, version: version)
        guard !publishers.isDuplicate(id, floor: floor) else { return false }
        if run.options.isDeadLetter && publishers.mayHaveEvicted(id) { traffic.recordPossibleDuplicates(1) }
        publishers.recordAccepted(
            id, at: appliedIndex, version: version, isDeadLetter: run.options.isDeadLetter, floor: floor)
        return true
    }

    mutating func settleIntoArchive(_ slot: Int, _ numbers: ClosedRange<UInt64>) {
        var settledRuns: [MessageRun] = []
        consumers[slot].unsettled.remove(numbers) { settledRuns.append($0.messages) }
        for run in settledRuns {
            let first = Int(run.first.ordinal)
            stream?.archive(first..<first + Int(run.count), of: run.first.index)
        }
    }

    /// Applies a stream command. Returns false if a stream consumer could not join its consumer group.
    mutating func apply(_ streamCommand: EmbeddedStreamCommand, from session: SessionID?, of entry: Entry) -> Bool {
        if stream == nil {
            switch streamCommand.command {
            case .create(let offset) where isEmpty: stream = StreamState(role: .stream, initialOffset: offset)
            case .keepHistory(true): stream = StreamState(role: .history)
            default: return true
            }
            stream?.begin(time: time, lead: clockLead, term: entry.term, version: version)
        }
        return stream?.apply(streamCommand.command, from: session.map { StreamSessionID($0) }) ?? true
    }

    mutating func endStreamSession(_ session: SessionID) { stream?.endSession(StreamSessionID(session)) }

    func encodeStream(into writer: inout ByteWriter) {
        guard let stream else { return }
        writer.write(QueueMachine.streamMarker)
        stream.encode(into: &writer)
    }

    mutating func restoreStream(_ reader: inout ByteReader) throws(DecodingFailure) {
        guard !reader.isAtEnd else { return }
        guard try reader.read(UInt8.self) == QueueMachine.streamMarker else {
            throw .invalid("bytes behind the snapshot")
        }
        stream = try StreamState(decoding: &reader)
    }

    #if TEST_HOOKS
        /// A bug for the simulator to inject: the stream forgets its publishers' sequence numbers.
        package mutating func forgetStreamSequences() { stream?.forgetSequences() }
    #endif
}

extension Entry {
    /// A queue can archive acknowledged messages in a stream. Returns whether an enqueue command carries such archived
    /// copies instead of new messages. The command's bodies end at the offset `end`.
    func hasCopiedChunks(_ run: EnqueueRun, _ end: Int) -> Bool {
        bodies.withUnsafeBytes {
            RestoredChunk.origin(of: UnsafeRawBufferPointer(rebasing: $0[end - run.length..<end]))
        } == .copy
    }
}

extension StreamSessionID {
    package init(_ id: SessionID) {
        self.init(node: id.gateway.node, loop: id.gateway.loop, incarnation: id.incarnation, number: id.number)
    }
}
