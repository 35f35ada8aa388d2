package import Primitives
import QueueClient
import QuorumQueue
package import StreamLog

/// Why a part of a stream's backup was not read or restored.
package enum StreamBackupFailure: Error, Sendable {
    case streamDeleted
    /// The stream did not answer. The same request can be repeated.
    case unavailable
    /// The stream has other messages at the part's offsets.
    case conflict
    /// Publishers are blocked for this reason.
    case alarm(String)
    case tooLarge(limit: Int)
}

/// Saves and restores streams through one event loop.
package struct StreamBackups {
    private let broker: BrokerLoop

    package init(_ broker: BrokerLoop) { self.broker = broker }

    /// Reads a part of a stream for a backup.
    ///
    /// - Parameter offset: where the part starts, unless retention has removed that record. With nil, the part lies at
    ///   the stream's end and holds the stored offsets and the publisher sequences instead of chunks.
    package func backUp(
        stream group: GroupID, from offset: UInt64?,
        _ answer: @escaping (Result<StreamBackupPart, StreamBackupFailure>) -> Void
    ) {
        func ask(_ request: StreamRequest, _ use: @escaping (StreamReply) -> Void) {
            broker.streams.ask(request, of: group, timeout: broker.configuration.operationTimeout) { result in
                switch result {
                case .success(let reply): use(reply)
                case .failure(.streamDeleted): answer(.failure(.streamDeleted))
                case .failure(.timedOut): answer(.failure(.unavailable))
                }
            }
        }
        guard let offset else {
            // The sequences are read first, so that they never cover a message that the backup lacks.
            return ask(.tracking) { tracking in
                ask(.resolve(.next)) { reply in
                    guard case .tracking(let offsets, let sequences) = tracking, case .position(let end, _) = reply
                    else { return answer(.failure(.unavailable)) }
                    var part = StreamBackupPart([], orAt: end)
                    (part.storedOffsets, part.sequences) = (offsets, sequences)
                    answer(.success(part))
                }
            }
        }
        ask(.resolve(.offsetOrNext(offset))) { reply in
            guard case .position(let start, let status) = reply else { return answer(.failure(.unavailable)) }
            guard start < status.nextOffset else { return answer(.success(StreamBackupPart([], orAt: start))) }
            ask(.read(from: start, byteLimit: StreamRequest.readLimit)) { reply in
                guard case .chunks(let chunks, _) = reply, let first = chunks.first, first.endOffset > start else {
                    return answer(.failure(.unavailable))
                }
                answer(.success(StreamBackupPart(chunks.map { $0.dropping(before: start) }, orAt: start)))
            }
        }
    }

    /// Stores a part of a backup in a stream that is empty or holds the preceding parts. It can be repeated.
    package func restore(
        _ part: StreamBackupPart, into group: GroupID, _ answer: @escaping (Result<Void, StreamBackupFailure>) -> Void
    ) {
        if let alarm = broker.alarms.reason { return answer(.failure(.alarm(alarm))) }
        let limit = broker.configuration.maxMessageSize
        // A chunk holds one large message with its properties, or the small messages of one log entry.
        guard part.chunks.allSatisfy({ $0.data.count <= limit + EntryHeader.sizeLimit }) else {
            return answer(.failure(.tooLarge(limit: limit)))
        }
        guard let handle = broker.existing(group) else { return answer(.failure(.streamDeleted)) }
        handle.open { StreamRestoration(handle, $0, answer) }.send(part)
    }
}

/// A part of a backup on its way into a stream, in a session of its own.
private final class StreamRestoration: QueueUser {
    private let handle: QueueHandle
    private let session: SessionID
    private var lastSequence: UInt64 = 0
    private var isRefused = false
    private var answer: ((Result<Void, StreamBackupFailure>) -> Void)?

    init(_ handle: QueueHandle, _ session: SessionID, _ answer: @escaping (Result<Void, StreamBackupFailure>) -> Void) {
        (self.handle, self.session, self.answer) = (handle, session, answer)
    }

    func send(_ part: StreamBackupPart) {
        perform(.restore(offset: part.offsets.lowerBound))
        for chunk in part.chunks {
            RestoredChunk.body(of: chunk).withUnsafeBytes { body in
                _ = handle.client.publish(session, length: body.count) { $0.copyMemory(from: body) }
            }
        }
        for stored in part.storedOffsets { perform(.storeOffset(name: stored.name, offset: stored.value)) }
        for sequence in part.sequences { perform(.restoreSequence(reference: sequence.name, id: sequence.value)) }
        // The stream refuses this if it has ignored a chunk that it did not have already.
        perform(.restore(offset: part.offsets.upperBound))
        if lastSequence == 0 { finish(.failure(.unavailable)) }
    }

    private func perform(_ command: StreamCommand) { lastSequence = handle.client.perform(session, command) }

    private func finish(_ result: Result<Void, StreamBackupFailure>) {
        handle.close(session)
        answer.take()?(result)
    }

    func applied(through: UInt64) {
        if through >= lastSequence { finish(isRefused ? .failure(.conflict) : .success(())) }
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) { isRefused = true }
    func ended(_ end: SessionEnd) { answer.take()?(.failure(.unavailable)) }
}
