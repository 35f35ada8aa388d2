package import Primitives
import QueueClient
import QuorumQueue
package import StreamLog
package import Topology

package enum StreamBackupFailure: Error, Sendable {
    case streamDeleted
    /// The stream did not answer. The same request can be repeated.
    case unavailable
    /// The stream already has different messages at the offsets of the backup part.
    case conflict
    /// Publishers are blocked for this reason.
    case alarm(String)
    case tooLarge(limit: Int)
}

/// Backs up, restores and copies streams and queue histories on one event loop.
package struct StreamBackups {
    package typealias Answer<Value> = (Result<Value, StreamBackupFailure>) -> Void

    /// How long all running replicas must lack a record before a backup skips it. A replica that has just started may
    /// lack records only because it has not yet applied the trim that removed them.
    private static let lossDelay = Interval.seconds(3)

    private let gateway: GatewayLoop

    package init(_ gateway: GatewayLoop) { self.gateway = gateway }

    @discardableResult
    private func query<Value>(
        _ request: StreamRequest, of group: GroupID, _ answer: @escaping Answer<Value>,
        onMissing: ((NodeID, UInt64) -> Void)? = nil, _ use: @escaping (StreamReply) -> Void
    ) -> UInt64 {
        gateway.streams.ask(request, of: group, timeout: gateway.configuration.operationTimeout, onMissing: onMissing) {
            switch $0 {
            case .success(let reply): use(reply)
            case .failure(.streamDeleted): answer(.failure(.streamDeleted))
            case .failure: answer(.failure(.unavailable))
            }
        }
    }

    // MARK: Reading

    /// Reads the state of a stream at one moment.
    package func checkpoint(of group: GroupID, withNames: Bool, _ answer: @escaping Answer<StreamCheckpoint>) {
        query(.checkpoint(withNames: withNames), of: group, answer) { reply in
            if case .checkpoint(let state) = reply { answer(.success(state)) } else { answer(.failure(.unavailable)) }
        }
    }

    /// Reads the last part of a backup. It lies at the stream's end, and holds the stored offsets and the publisher
    /// sequences instead of chunks.
    package func backUpEnd(of group: GroupID, _ answer: @escaping Answer<StreamBackupPart>) {
        checkpoint(of: group, withNames: true) { result in
            answer(
                result.map { checkpoint in
                    var part = StreamBackupPart([], orAt: checkpoint.offsets.upperBound)
                    (part.storedOffsets, part.sequences) = (checkpoint.storedOffsets, checkpoint.sequences)
                    return part
                })
        }
    }

    /// Reads the part that starts at an offset, unless retention has removed that record.
    package func backUp(stream group: GroupID, from offset: UInt64, _ answer: @escaping Answer<StreamBackupPart>) {
        query(.resolve(.offsetOrNext(offset)), of: group, answer) { reply in
            guard case .position(let start, let status) = reply else { return answer(.failure(.unavailable)) }
            let first = max(offset, status.firstOffset)
            // The resolved position is after the stream's last records if those were marked as lost.
            guard start <= first else { return answer(.success(StreamBackupPart(lost: first..<start, .givenUp))) }
            guard start < status.nextOffset else { return answer(.success(StreamBackupPart([], orAt: start))) }
            read(group, from: start, answer)
        }
    }

    private func read(_ group: GroupID, from start: UInt64, _ answer: @escaping Answer<StreamBackupPart>) {
        var request = UInt64(0)
        var missingByNode = [NodeID: (until: UInt64, since: Instant)]()
        func recordMissing(_ node: NodeID, lacksUntil end: UInt64) {
            missingByNode[node] = (end, missingByNode[node]?.since ?? gateway.now)
            let liveReplicas = (gateway.node.topology.queue(group: group)?.members ?? []).filter(gateway.node.isUp)
            let reports = liveReplicas.compactMap { missingByNode[$0] }
            guard reports.count == liveReplicas.count, let end = reports.map(\.until).min(), end > start,
                reports.allSatisfy({ gateway.now - $0.since >= StreamBackups.lossDelay })
            else { return }
            gateway.streams.cancel(request)
            answer(.success(StreamBackupPart(lost: start..<end, .missing)))
        }
        request = query(
            .read(from: start, byteLimit: StreamRequest.readLimit), of: group, answer, onMissing: recordMissing
        ) {
            guard case .chunks(let chunks, let status) = $0, let first = chunks.first, first.endOffset > start else {
                return answer(.failure(.unavailable))
            }
            if first.firstOffset > start, status.firstOffset <= start {
                return answer(.success(StreamBackupPart(lost: start..<first.firstOffset, .givenUp)))
            }
            answer(.success(StreamBackupPart(chunks.map { $0.dropping(before: start) }, orAt: start)))
        }
    }

    // MARK: Writing

    /// Stores a part of a backup in a stream that is empty or holds the preceding parts. It can be repeated.
    package func restore(_ part: StreamBackupPart, into group: GroupID, _ answer: @escaping Answer<Void>) {
        let trackingCommands: [StreamCommand] =
            part.storedOffsets.map { .storeOffset(name: $0.name, offset: $0.value) }
            + part.sequences.map { .restoreSequence(reference: $0.name, id: $0.value) }
        // The stream refuses the last command if it has ignored a chunk that was not a duplicate.
        send(
            [.restore(offset: part.offsets.lowerBound)], part.chunks, from: .backup,
            trackingCommands + [.restore(offset: part.offsets.upperBound)], to: group, answer)
    }

    /// Adds a part to the `StreamCopy` of a stream or history, and begins the copy if the target is empty. Idempotent.
    ///
    /// - Parameters:
    ///   - isOpen: whether the source may still get records.
    ///   - takesSequences: false if publishers may have read their sequences before the copy began.
    package func copy(
        _ part: StreamBackupPart, into queue: QueueRecord, isOpen: Bool, takesSequences: Bool,
        _ answer: @escaping Answer<Void>
    ) {
        // The leader of a new queue may not have started its history yet.
        var first: [StreamCommand] = queue.type == .stream ? [] : [.keepHistory(true)]
        first += [.copy(.begin(isOpen: isOpen))] + (takesSequences ? [] : [.copy(.freezeSequences)])
        let trackingCommands: [StreamCommand] =
            part.storedOffsets.map { .copy(.storeOffset(name: $0.name, offset: $0.value)) }
            + part.sequences.map {
                .copy(.raiseSequence(reference: $0.name, id: $0.value, at: part.offsets.upperBound))
            }
        let last = trackingCommands + [.copy(.check(offset: part.offsets.upperBound))]
        send(first, part.chunks, from: .copy, last, to: queue.group, answer)
    }

    private func send(
        _ first: [StreamCommand], _ chunks: [StreamChunk], from origin: RestoredChunk.Origin, _ last: [StreamCommand],
        to group: GroupID, _ answer: @escaping Answer<Void>
    ) {
        if !chunks.isEmpty, let alarm = gateway.queueAlarms.reason(for: group) {
            return answer(.failure(.alarm(alarm)))
        }
        let limit = gateway.configuration.maxMessageSize
        // A chunk holds one large message with its properties, or the small messages of one log entry.
        guard chunks.allSatisfy({ $0.data.count <= limit + EntryHeader.sizeLimit }) else {
            return answer(.failure(.tooLarge(limit: limit)))
        }
        guard let handle = gateway.queues.existing(group) else { return answer(.failure(.streamDeleted)) }
        BatchSession.run(at: handle, until: .allApplied) { session in
            var sequences = first.map { handle.client.perform(session, $0) }
            for chunk in chunks {
                RestoredChunk.body(of: chunk, from: origin).withUnsafeBytes { body in
                    sequences.append(handle.client.publish(session, length: body.count) { $0.copyMemory(from: body) })
                }
            }
            return sequences + last.map { handle.client.perform(session, $0) }
        } answer: {
            answer($0.outcomes.map { $0.isEmpty ? .success(()) : .failure(.conflict) } ?? .failure(.unavailable))
        }
    }
}
