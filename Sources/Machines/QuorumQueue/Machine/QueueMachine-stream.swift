import Primitives
package import StreamLog

// A stream shares the sessions of a queue. Its messages go to `stream` instead of the ready set.
extension QueueMachine {
    /// Starts the stream's part of a snapshot, which follows the queue's part.
    static let streamMarker: UInt8 = 0x53

    /// Whether the group is a stream, as opposed to a queue with or without a history.
    package var isStream: Bool { stream?.role == .stream }
    var keepsHistory: Bool { stream?.role == .history }

    /// The number that clients and operators see as ready messages. For a stream, that is all of its messages.
    package var listedMessages: Int { isStream ? Int(stream?.messageCount ?? 0) : messagesReady }

    /// Appends the last `count` messages of a run, whose bodies end at `end`.
    mutating func appendToStream(_ run: EnqueueRun, last count: Int, endingAt end: Int, of entry: Entry) {
        if let id = run.options.publishingID {
            guard !publishers.isDuplicate(id) else { return }
            publishers.recordAccepted(id, at: appliedIndex, version: version)
        }
        let added = stream?.publish(count: count, length: run.length, at: end - count * run.length, of: entry) ?? 0
        if isStream { traffic.published += added }
    }

    mutating func settleIntoHistory(_ slot: Int, _ numbers: ClosedRange<UInt64>) {
        var settled: [MessageRun] = []
        consumers[slot].unsettled.remove(numbers) { settled.append($0.messages) }
        for run in settled {
            let first = Int(run.first.ordinal)
            stream?.archive(first..<first + Int(run.count), of: run.first.index)
        }
    }

    /// Returns false if a consumer could not join its group.
    mutating func apply(_ embedded: EmbeddedStreamCommand, from session: SessionID?, of entry: Entry) -> Bool {
        if stream == nil {
            switch embedded.command {
            case .create(let offset) where isEmpty: stream = StreamState(role: .stream, initialOffset: offset)
            case .keepHistory(true): stream = StreamState(role: .history)
            default: return true
            }
            stream?.begin(time: time, term: entry.term, version: version)
        }
        return stream?.apply(embedded.command, from: session.map { StreamSessionID($0) }) ?? true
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
        /// The planted bug `StreamBug.forgetsSequences`.
        package mutating func forgetStreamSequences() { stream?.forgetSequences() }
    #endif
}

extension Entry {
    /// Whether a run, whose bodies end at `end`, holds chunks for a queue's history instead of messages.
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
