import NodeTypes
package import Primitives
import QueueClient
import QuorumQueue
package import StreamLog
package import Topology

// Reading and trimming streams. Each operation also works on the history of a queue. Its answer reflects everything
// that was committed before it, and everything that the channel had sent to the stream.
extension Operations {
    /// Whether a queue is a stream, or has a policy that keeps its history.
    package func hasStreamLog(_ record: QueueRecord) -> Bool {
        record.type == .stream || StreamSettings(of: record, in: topology).role == .history
    }

    /// Opens a cursor, if the user may read the stream. No chunk arrives before the answer.
    package func read(_ name: String, from position: StreamPosition, _ answer: @escaping Answer<StreamCursor>) {
        queryStream(.resolve(position), of: name, answer) { [gateway] reply, record in
            guard case .position(let offset, let status) = reply else { return nil }
            return StreamCursor(record, from: offset, status, readers: gateway.streams.readers)
        }
    }

    /// Reads about 1 MiB of chunks from a position on, if the user may read the stream. There are none only if the
    /// position is at or after the end.
    package func readOnce(
        _ name: String, from position: StreamPosition, timeout: Interval,
        _ answer: @escaping Answer<(start: UInt64, end: UInt64, chunks: [StreamChunk])>
    ) {
        withLog(name, .read, answer) { record, ifGone in
            queryStream(.resolve(position), of: record, answer, ifGone: ifGone) { reply in
                guard case .position(let start, let status) = reply else {
                    return answer(.failure(noResponse(of: record)))
                }
                guard start < status.nextOffset else { return answer(.success((start, status.nextOffset, []))) }
                let request = StreamRequest.read(from: start, byteLimit: StreamRequest.readLimit)
                gateway.streams.ask(request, of: record.group, timeout: timeout) { result in
                    switch result {
                    case .success(.chunks(let chunks, let latest)) where !chunks.isEmpty:
                        answer(.success((start, max(status.nextOffset, latest.nextOffset), chunks)))
                    case .failure(.streamDeleted): ifGone()
                    default: answer(.failure(.unavailable("no reachable replica has the message at offset \(start)")))
                    }
                }
            }
        }
    }

    /// Finds the offset at which a consumer would start.
    package func resolve(
        _ position: StreamPosition, in name: String, _ answer: @escaping Answer<(offset: UInt64, status: StreamStatus)>
    ) {
        queryStream(.resolve(position), of: name, answer) { reply, _ in
            if case .position(let offset, let status) = reply { (offset, status) } else { nil }
        }
    }

    package func streamStatus(_ name: String, _ answer: @escaping Answer<StreamStatus>) {
        resolve(.next, in: name) { answer($0.map(\.status)) }
    }

    package func storedOffset(of consumer: String, in name: String, _ answer: @escaping Answer<UInt64?>) {
        queryNumber(.storedOffset(name: consumer), named: consumer, in: name, answer)
    }

    /// Finds the highest publishing ID of a reference.
    package func publisherSequence(of reference: String, in name: String, _ answer: @escaping Answer<UInt64?>) {
        queryNumber(.sequence(reference: reference), named: reference, in: name, answer)
    }

    /// Lists all stored offsets and publisher sequences.
    package func streamTracking(
        _ name: String, _ answer: @escaping Answer<(offsets: [NamedNumber], sequences: [NamedNumber])>
    ) {
        queryStream(.tracking, of: name, answer) { reply, _ in
            if case .tracking(let offsets, let sequences) = reply { (offsets, sequences) } else { nil }
        }
    }

    /// Removes the messages before a position on all replicas, if the user may configure the stream.
    ///
    /// - Parameter answer: gets the number of removed messages, and the stream's new extent.
    package func truncate(
        _ name: String, before position: StreamPosition,
        _ answer: @escaping Answer<(removed: UInt64, status: StreamStatus)>
    ) {
        withLog(name, .configure, answer) { record, ifGone in
            queryStream(.resolve(position), of: record, answer, ifGone: ifGone) { reply in
                guard case .position(let end, let before) = reply else { return }
                // A mistyped position must not empty the stream.
                var isBeyondEnd = end > before.nextOffset
                if case .time(let time) = position { isBeyondEnd = time > gateway.node.clusterTime }
                guard !isBeyondEnd else {
                    let text = "the position is beyond the end of the stream, at offset \(before.nextOffset)"
                    return answer(.failure(.invalid(text + "; use 'next' to remove all messages")))
                }
                perform(.trim(before: end), on: record, answer, ifGone: ifGone) {
                    let status = StreamStatus(
                        firstOffset: end, nextOffset: before.nextOffset,
                        lastChunkOffset: max(end, before.lastChunkOffset))
                    answer(.success((end - before.firstOffset, status)))
                }
            }
        }
    }

    /// Marks records as lost so that readers skip them, if the user may configure the stream. The caller must ensure
    /// that no replica has them.
    package func giveUp(_ offsets: Range<UInt64>, of stream: QueueRecord, _ answer: @escaping Answer<Void>) {
        withLog(stream.name, .configure, answer) { record, ifGone throws(Refusal) in
            guard record.id == stream.id else { throw .missing(.queue(stream.name, vhost: vhost)) }
            perform(.giveUp(offsets), on: record, answer, ifGone: ifGone) { answer(.success(())) }
        }
    }

    /// Stores a consumer's offset, or deletes it if `offset` is nil, if the user may read the stream.
    package func storeOffset(_ offset: UInt64?, of consumer: String, in name: String, _ answer: @escaping Answer<Void>)
    {
        withLog(name, .read, answer) { record, ifGone throws(Refusal) in
            guard (1...StreamCommand.nameLimit).contains(consumer.utf8.count) else {
                throw .invalid("a consumer's name must be 1 to \(StreamCommand.nameLimit) bytes long")
            }
            let command = offset.map { StreamCommand.storeOffset(name: consumer, offset: $0) }
            perform(command ?? .deleteOffset(name: consumer), on: record, answer, ifGone: ifGone) {
                answer(.success(()))
            }
        }
    }

    // MARK: Steps

    private func queryNumber(
        _ request: StreamRequest, named key: String, in name: String, _ answer: @escaping Answer<UInt64?>
    ) {
        // A longer name cannot have been stored, and the leader's node would not decode the request.
        guard key.utf8.count <= StreamCommand.nameLimit else {
            return withLog(name, .read, answer) { _, _ in answer(.success(nil)) }
        }
        queryStream(request, of: name, answer) { reply, _ in
            if case .number(let number) = reply { .some(number) } else { nil }
        }
    }

    private func withLog<Value>(
        _ name: String, _ kind: PermissionKind, _ answer: @escaping Answer<Value>,
        _ use: @escaping (QueueRecord, _ ifGone: @escaping () -> Void) throws(Refusal) -> Void
    ) {
        withQueue(name, kind, answer) { record, ifGone throws(Refusal) in
            guard hasStreamLog(record) else {
                try requireCurrentMetadata()
                throw .invalid(
                    "\(TopologyResource.queue(record.name, vhost: vhost)) is not a stream, and has no policy with "
                        + "'history-max-age' or 'history-max-bytes'")
            }
            try use(record, ifGone)
        }
    }

    private func queryStream<Value>(
        _ request: StreamRequest, of name: String, _ answer: @escaping Answer<Value>,
        _ interpret: @escaping (StreamReply, QueueRecord) -> Value?
    ) {
        withLog(name, .read, answer) { record, ifGone in
            queryStream(request, of: record, answer, ifGone: ifGone) { reply in
                answer(interpret(reply, record).map { .success($0) } ?? .failure(noResponse(of: record)))
            }
        }
    }

    private func queryStream<Value>(
        _ request: StreamRequest, of record: QueueRecord, _ answer: @escaping Answer<Value>,
        ifGone: @escaping () -> Void, _ use: @escaping (StreamReply) -> Void
    ) {
        afterChannelCommands(to: record) {
            guard isAwaited() else { return }
            gateway.streams.ask(request, of: record.group, timeout: gateway.configuration.operationTimeout) { result in
                guard isAwaited() else { return }
                switch result {
                case .success(let reply): use(reply)
                case .failure(.streamDeleted): ifGone()
                case .failure(.timedOut): answer(.failure(noResponse(of: record)))
                }
            }
        }
    }

    private func afterChannelCommands(to record: QueueRecord, _ action: @escaping () -> Void) {
        if let session = channel?.streamSessions[record.group] { return session.whenCommitted(action) }
        if let session = channel?.sessions[record.group] { return session.whenCommitted(action) }
        action()
    }

    private func perform<Value>(
        _ command: StreamCommand, on record: QueueRecord, _ answer: @escaping Answer<Value>,
        ifGone: @escaping () -> Void, _ done: @escaping () -> Void
    ) {
        guard let handle = gateway.queues.existing(record.group) else { return ifGone() }
        BatchSession.run(at: handle, until: .allApplied, while: isAwaited) {
            [handle.client.perform($0, command)]
        } answer: {
            guard isAwaited() else { return }
            switch $0.end {
            case nil: done()
            case .queueGone?: ifGone()
            case .lost?: answer(.failure(noResponse(of: record)))
            }
        }
    }

    private func noResponse(of record: QueueRecord) -> Refusal {
        .unavailable(
            "\(TopologyResource.queue(record.name, vhost: vhost)) has no leader, or the leader did not respond")
    }
}
