import ManagementClient
import ManagementFormat
import Primitives
import StreamLog

/// Copies RabbitMQ's streams to Warren. Each stream on Warren records its copy's progress, so any run can continue.
actor StreamCopier {
    /// What a pass over a stream may change on Warren.
    enum Step {
        case check
        /// Begins the copy, which makes RabbitMQ's offsets safe to use on Warren, and copies the stored offsets.
        case prepare
        case copy
        /// Copies only stored offsets and sequences.
        case finish
    }

    private struct CopyState {
        /// Whether this run has created the stream, so that no publisher can have read a sequence from it yet.
        var isNew = false
        var hasBegun = false
        var wasRead = false
        /// The cached end offset of RabbitMQ's stream; nil if it has to be queried again.
        var sourceEnd: UInt64?
        var sent = StreamTracking()
    }

    private static let recreatedReason =
        "it was declared again; save the copy's messages, which only Warren has, and then delete it there"

    private let source: SourceBroker
    private let reader: SourceStreams
    private let target: TargetBroker
    private let options: MigrationOptions
    private var copyStates: [QueueName: CopyState] = [:]

    init(from source: SourceBroker, _ login: SourceLogin, to target: TargetBroker, options: MigrationOptions) {
        self.source = source
        self.target = target
        self.options = options
        reader = SourceStreams(login, addresses: options.streamSources)
    }

    /// Notes that an import has created the streams that `existing` lacks.
    func recordImport(of queues: [QueueSnapshot], beside existing: [QueueSnapshot]) {
        for name in Set(selected(queues).map(\.id)).subtracting(existing.map(\.id)) {
            copyStates[name] = CopyState(isNew: true)
        }
    }

    private func selected(_ queues: [QueueSnapshot]) -> [QueueSnapshot] {
        queues.filter { $0.exclusion == .stream && options.selection.contains($0.id) }
    }

    /// Runs a step for each selected stream. A failure of one stream does not stop the others.
    func visit(
        _ queues: [QueueSnapshot], existing: [QueueSnapshot], _ step: Step
    ) async throws(ManagementFailure) -> [QueueName: StreamProgress] {
        let streams = selected(queues)
        let types = Dictionary(existing.map { ($0.id, $0.type) }) { first, _ in first }
        var result: [QueueName: StreamProgress] = [:]
        for stream in streams {
            do {
                result[stream.id] = try await visit(stream, targetType: types[stream.id], step)
            } catch {
                copyStates[stream.id]?.sourceEnd = nil
                result[stream.id] = StreamProgress(.failing("\(error)"))
            }
        }
        return result
    }

    /// Closes the complete copies, so that new messages continue from RabbitMQ's offsets.
    func close(_ streams: [QueueName: StreamProgress]) async throws(ManagementFailure) {
        for (name, progress) in streams {
            // Leave an empty stream's copy open, because the offsets that RabbitMQ has used are unknown.
            guard case .complete(let end) = progress.state, end > 0 else { continue }
            try await target.client.send(StreamBackupPart([], orAt: end), to: name.path + ["copy"])
        }
    }

    private func visit(_ stream: QueueSnapshot, targetType: String?, _ step: Step) async throws -> StreamProgress {
        guard targetType == "stream" || targetType == nil && step == .check else {
            return StreamProgress(.notCopied("Warren has no stream of that name"))
        }
        let state = targetType == nil ? .null : try await target.client.get(stream.id.path + ["copy"])
        let copied = state["copied_offset"]?.integer.map { UInt64(clamping: $0) }
        guard copied != nil || state["first_offset"] == state["next_offset"] else { return StreamProgress(.inUse) }
        if copyStates[stream.id] == nil || copied == nil && copyStates[stream.id]?.hasBegun == true {
            copyStates[stream.id] = CopyState()
        }
        if step == .prepare || step == .copy, copyStates[stream.id]?.hasBegun == false {
            let freezes = copied == nil && copyStates[stream.id]?.isNew == false
            try await send(StreamBackupPart([], orAt: 0), to: stream.id, query: freezes ? "&sequences=false" : "")
            copyStates[stream.id]?.hasBegun = true
        }
        let start = copied ?? 0
        if start > 0 && options.copiesStreams {
            let time = WallTime(milliseconds: UInt64(clamping: state["copied_time"]?.integer ?? .max))
            try await checkNotRecreated(stream, copied: start, until: time)
        }
        let reason = try await blockingReason(for: stream, copied: start)
        // Read the sequences before the messages, so that no sequence covers a message that has not been read.
        let listedTracking = try await source.names(in: stream.id)
        var names = listedTracking ?? StreamTracking()
        if listedTracking == nil, copyStates[stream.id]?.wasRead == true {
            names = try await reader.query(for: options.streamClients, in: stream)
        }
        // Store the offsets early, because a consumer may switch to Warren at any time.
        let isStored = step == .prepare || step == .copy || step == .finish && copied != nil
        if isStored { try await update(StreamTracking(offsets: names.offsets), of: stream.id, at: 0) }
        let progress: StreamProgress.State =
            if let reason { .notCopied(reason) } else { try await copy(stream, from: start, step) }
        if isStored, progress == .complete(end: start) {
            try await update(StreamTracking(sequences: names.sequences), of: stream.id, at: start)
        }
        return StreamProgress(progress, mayHaveUnlistedOffsets: listedTracking == nil && source.hasStreamPlugin)
    }

    /// Fails if RabbitMQ's stream was recreated since the copy began, because continuing would skip its first messages.
    ///
    /// RabbitMQ's streams have no unique ID, but all chunks of a recreated stream are newer than the copied ones.
    private func checkNotRecreated(_ stream: QueueSnapshot, copied: UInt64, until time: WallTime) async throws {
        guard let first = try await reader.firstChunk(of: stream) else {
            copyStates[stream.id]?.sourceEnd = nil
            return
        }
        if first.firstOffset < copied && first.time > time {
            throw StreamFailure("it is newer than its copy, so \(StreamCopier.recreatedReason)")
        }
    }

    /// Returns why a stream's messages stay on RabbitMQ, if they do. Once a copy has begun, it throws instead.
    private func blockingReason(for stream: QueueSnapshot, copied: UInt64) async throws -> String? {
        if copyStates[stream.id]?.sourceEnd == nil, options.copiesStreams || !options.streamClients.isEmpty {
            do {
                let end = try await reader.end(of: stream)
                guard end ?? copied >= copied else {
                    throw StreamFailure("it ends before its copy, so \(StreamCopier.recreatedReason)")
                }
                copyStates[stream.id]?.sourceEnd = end ?? 0
                copyStates[stream.id]?.wasRead = true
            } catch {
                guard copied == 0, copyStates[stream.id]?.wasRead == false else { throw error }
                return "\(error)"
            }
        }
        return options.copiesStreams ? nil : "--empty-streams was given"
    }

    private func copy(_ stream: QueueSnapshot, from start: UInt64, _ step: Step) async throws -> StreamProgress.State {
        guard step == .copy else {
            let end = step == .finish ? try await reader.end(of: stream) : copyStates[stream.id]?.sourceEnd
            return end ?? 0 > start ? .behind((end ?? 0) - start) : .complete(end: start)
        }
        let (offset, isAtEnd) = try await reader.read(stream, from: start) { try await self.send($0, to: stream.id) }
        let end = copyStates[stream.id]?.sourceEnd ?? 0
        return isAtEnd && offset >= end ? .complete(end: offset) : .behind(end - min(end, offset))
    }

    private func update(_ names: StreamTracking, of stream: QueueName, at offset: UInt64) async throws {
        let changes = names.changes(since: copyStates[stream]?.sent ?? StreamTracking())
        guard changes != StreamTracking() else { return }
        try await send(changes.part(at: offset), to: stream)
        copyStates[stream]?.sent.offsets.merge(changes.offsets) { $1 }
        copyStates[stream]?.sent.sequences.merge(changes.sequences) { $1 }
    }

    private func send(_ part: StreamBackupPart, to stream: QueueName, query: String = "") async throws {
        try await target.client.send(part, to: stream.path + ["copy"], query: "open=true" + query)
    }
}

extension QueueName {
    fileprivate var path: [String] { ["queues", vhost, name] }
}
