import Gateway
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import QuorumQueue
import Replication
import StreamLog
import Topology

/// `POST /api/queues/VHOST/NAME/replay`: publishes a range of a queue's message history, or of a stream, to one queue.
///
/// The node keeps no state. A request works for about two seconds, and the client repeats it with the `id`,
/// `next_offset` and `end_offset` of the answer, at any node. The destination deduplicates by that ID and the offset,
/// so a repeated request stores nothing twice.
struct Replays {
    let view: NodeView

    private static let timeLimit = Interval.seconds(2)
    /// The maximum number of messages per read, and of unconfirmed messages.
    private static let readLimit: UInt64 = 20_000
    private static let batchSize = 1_000
    /// The wait before a destination that is full or blocked is tried again. Every attempt writes the batch to the
    /// destination's log, so the wait is long while the destination accepts nothing.
    private static let retryDelayWithProgress = Duration.milliseconds(50)
    private static let retryDelayWithoutProgress = Duration.seconds(1)

    private struct Progress: ResponseEncodable, Sendable {
        var id: UInt64
        var destination: String
        /// The offset at which to continue, and the offset after the range.
        var next_offset: UInt64
        var end_offset: UInt64
        /// The messages between those offsets.
        var left: UInt64 = 0
        /// The messages that this request published, that it could not convert, and that retention had already removed.
        var messages = 0
        var skipped = 0
        var removed: UInt64 = 0
        /// Why the destination does not accept messages at the moment.
        var blocked: String?
        /// Only for a dry run: the time of the oldest message that the source has.
        var first_timestamp: UInt64?

        /// Moves past records that retention has removed.
        mutating func skip(to offset: UInt64) {
            let offset = max(min(offset, end_offset), next_offset)
            removed += offset - next_offset
            next_offset = offset
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("queues/:vhost/:name/replay") { request, context in
            let source = try StreamPath(view, context)
            let body = try await request.json(context)
            let name = (body["destination"] ?? .null) == .null ? source.name : try body.name(of: "destination")
            let isDryRun = try body.flag("dry_run") ?? false
            try await view.refresh()
            let (record, destination) = try await queues(source, name)
            var progress = try await plan(body, source, to: name)
            if isDryRun {
                let queue = try await view.describe([record])[0]
                progress.first_timestamp = queue.stream.history?.first_timestamp ?? queue.first_timestamp
            } else {
                try await replay(source, into: destination, &progress)
            }
            progress.left = progress.end_offset - progress.next_offset
            return progress
        }
    }

    /// Finds the source and the destination, and checks the user's permissions for both.
    private func queues(_ path: StreamPath, _ target: String) async throws -> (QueueRecord, QueueRecord) {
        try await path.runOperation { operations, name, answer in
            let source = try operations.access.queue(named: name, .read)
            try operations.access.check(.write, queue: target)
            func refusal(_ reason: String) -> HTTPError { HTTPError(.badRequest, message: reason) }
            guard operations.hasStreamLog(source) else {
                throw refusal(
                    "queue '\(name)' keeps no history. A quorum queue keeps its acknowledged messages from the time "
                        + "at which it gets a policy with 'history-max-age' or 'history-max-bytes'")
            }
            guard operations.access.hasQueue(named: target) else { throw refusal("there is no queue '\(target)'") }
            let destination = try operations.access.queue(named: target, .write)
            guard source.type != .stream || destination.group != source.group else {
                throw refusal("'\(name)' is a stream, so its messages must be replayed to another queue")
            }
            answer(.success((source, destination)))
        }
    }

    /// Turns the requested range into offsets. The end is never after the present end of the source, so a replay into
    /// the source does not read its own messages.
    private func plan(_ body: JSON, _ source: StreamPath, to destination: String) async throws -> Progress {
        func position(_ offset: String, _ time: String) throws -> StreamPosition? {
            if let offset = try body.wholeNumber(offset) { return .offsetOrNext(offset) }
            return try body.wholeNumber(time).map { .time(WallTime(milliseconds: $0)) }
        }
        guard let from = try position("next_offset", "since") else {
            throw HTTPError(.badRequest, message: "'since' or 'next_offset' is required")
        }
        if let since = try body.wholeNumber("since"), let until = try body.wholeNumber("until"), until <= since {
            throw HTTPError(.badRequest, message: "'until' must be later than 'since'")
        }
        let to = try position("end_offset", "until") ?? .next
        var start = try await source.resolve(from).offset
        var end = try await source.resolve(to).offset
        // A removed offset resolves to the first message. Keep the requested offset, to count the loss.
        if case .offsetOrNext(let offset) = to { end = min(end, offset) }
        let first = start
        if case .offsetOrNext(let offset) = from { start = min(start, offset) }
        // The ID must be small enough for a JavaScript number.
        var progress = Progress(
            id: try body.wholeNumber("id") ?? .random(in: 1..<1 << 48), destination: destination,
            next_offset: min(start, end), end_offset: end)
        progress.skip(to: first)
        return progress
    }

    private func replay(_ source: StreamPath, into queue: QueueRecord, _ progress: inout Progress) async throws {
        let deadline = Instant.now + Replays.timeLimit
        while progress.next_offset < progress.end_offset {
            let limit = Int(min(progress.end_offset - progress.next_offset, Replays.readLimit))
            let page = try await source.read(from: .offset(progress.next_offset), limit: limit)
            guard let first = page.records.first else { return progress.skip(to: progress.end_offset) }
            if first.offset > progress.next_offset {
                // Retention removes only the oldest messages. Any other jump is a gap that never held messages.
                progress.skip(to: min(first.offset, try await source.resolve(.first).offset))
                progress.next_offset = min(first.offset, progress.end_offset)
            }
            var records = page.records.prefix { [end = progress.end_offset] in $0.offset < end }
            while let last = records.prefix(Replays.batchSize).last {
                let batch = records.prefix(Replays.batchSize)
                let messages = batch.compactMap { [id = progress.id] record in
                    let id = PublishingID(publisher: id, number: record.offset + 1)
                    return record.envelope.flatMap { try? RestoredMessage($0, due: .zero, now: .zero, id: id) }
                }
                var previouslyRefused = Int.max
                while let (refused, reason) = try await store(messages, in: queue) {
                    guard Instant.now < deadline else {
                        progress.blocked = reason
                        return
                    }
                    try await Task.sleep(
                        for: refused < previouslyRefused
                            ? Replays.retryDelayWithProgress : Replays.retryDelayWithoutProgress)
                    previouslyRefused = refused
                }
                progress.messages += messages.count
                progress.skipped += batch.count - messages.count
                progress.next_offset = last.offset + 1
                records = records.dropFirst(batch.count)
                guard Instant.now < deadline else { return }
            }
        }
    }

    /// Stores messages in this queue and no other, and waits for the confirmation.
    ///
    /// - Returns: how many messages the queue refused, and why; nil if it accepted all.
    private func store(_ messages: [RestoredMessage], in queue: QueueRecord) async throws -> (Int, String)? {
        let outcome: RestorationOutcome = try await view.ask { broker, done in
            guard let loop = broker.loop else { return done(.success(.unknown)) }
            loop.restore(messages, into: queue.group, mustFit: queue.type != .stream) { done(.success($0)) }
        }
        switch outcome {
        case .stored(refused: 0): return nil
        case .stored(let refused): return (refused, "queue '\(queue.name)' is full")
        case .alarm(let reason): return (messages.count, "publishers are blocked: \(reason)")
        case .unknown:
            throw HTTPError(.serviceUnavailable, message: "queue '\(queue.name)' did not confirm the messages")
        case .tooLarge(let limit):
            throw HTTPError(.badRequest, message: "a message is larger than max_message_size (\(limit) bytes)")
        }
    }
}
