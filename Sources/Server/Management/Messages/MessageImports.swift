import Editing
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import QuorumQueue
import Replication
import Topology

/// `POST /api/queues/VHOST/NAME/messages/import`: stores messages in this queue only. They are numbered from `first`
/// under the import's `id`, so a repeated request stores nothing twice. One invalid message fails the whole request.
struct MessageImports {
    let view: NodeView

    private static let messageLimit = 10_000
    private static let bodyLimit = 384 << 20
    private static let claimLimit = 20_000

    private struct Target: Sendable {
        let queue: QueueRecord
        let isTrusted: Bool
        let sizeLimit: Int
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("queues/:vhost/:name/messages/import") { request, context -> ChangeReport in
            let target = try await target(context)
            // Publish an empty batch first, so that a resource alarm is reported before the body is read into memory.
            _ = try await publish([], to: target.queue)
            // JSON takes up to six bytes for a byte of text, and `storedCount` repeats the body.
            let limit = max(context.maxUploadSize, 8 * min(target.sizeLimit, MessageImports.bodyLimit / 8))
            let values = try await view.valueLimit(dividingMemoryBy: 5)
            let body = try await request.exactJSON(context, upTo: limit, valueLimit: values)
            return try await view.lanes.imports.run { try await run(body, of: request, for: target, context) }
        }
    }

    private func run(
        _ body: JSON, of request: Request, for target: Target, _ context: ManagementContext
    ) async throws -> ChangeReport {
        let changeRequest = try ChangeRequest(body, request, known: ["id", "first", "messages"])
        guard changeRequest.members["id"] == nil || changeRequest.members["first"] != nil else {
            throw HTTPError(.badRequest, message: "'id' needs 'first', the number of this request's first message")
        }
        var report = ChangeReport()
        let messages = try parse(changeRequest.json, for: target, now: try await view.read { $0.clusterTime }, &report)
        try await authorize(messages, for: target, context)
        if !changeRequest.isDryRun { try await store(messages, in: target.queue, context) }
        report.messages = messages.count
        return report.brief
    }

    private func target(_ context: ManagementContext) async throws -> Target {
        let queue = try await view.editableQueue(.write, context)
        return try await view.runOperation(in: queue.vhost, for: context.principal, namesPermission: true) {
            operations, broker, answer in
            try operations.access.check(.write, exchange: "")
            let limit = broker.loop?.configuration.maxMessageSize ?? 0
            answer(.success(Target(queue: queue, isTrusted: operations.access.mayImpersonate, sizeLimit: limit)))
        }
    }

    private func parse(_ body: JSON, for target: Target, now: WallTime, _ report: inout ChangeReport) throws
        -> [ImportedMessage]
    {
        guard let lines = body["messages"]?.array, lines.count <= MessageImports.messageLimit else {
            throw HTTPError(
                .badRequest, message: "'messages' must be a list of at most \(MessageImports.messageLimit) messages")
        }
        let first = try body.wholeNumber("first") ?? 1
        guard first <= CounterBound.stored else { throw HTTPError(.badRequest, message: "'first' is too large") }
        guard let publisher = body["id"].map({ UInt64($0.text) }) ?? UInt64.random(in: 1...UInt64.max) else {
            throw HTTPError(.badRequest, message: "'id' must be a decimal number below 2^64")
        }
        var messages: [ImportedMessage] = []
        var claims: Set<MessageClaim> = []
        for json in lines {
            let id = PublishingID(publisher: publisher, number: first + UInt64(messages.count))
            do {
                let line = try MessageLine(json, queue: target.queue.name)
                for note in line.notes { report.note(note) }
                let message = try convert(line, id: id, for: target, now: now)
                if !target.isTrusted { claims.formUnion(message.claims) }
                guard claims.count <= Self.claimLimit else {
                    throw Refusal.invalid("the request has more than \(Self.claimLimit) different addresses and users")
                }
                messages.append(message)
            } catch {
                let reason = (error as? HTTPError)?.body ?? (error as? Refusal)?.text ?? "'stored' is invalid: \(error)"
                throw HTTPError(.badRequest, message: "line \(id.number): \(reason)")
            }
        }
        return messages
    }

    private func convert(_ line: MessageLine, id: PublishingID, for target: Target, now: WallTime) throws
        -> ImportedMessage
    {
        guard line.due <= now || target.queue.type != .stream else {
            throw Refusal.invalid("a stream cannot delay a message; remove 'due'")
        }
        let message = try ImportedMessage(
            line.envelope, due: line.due, now: now, id: id, into: target.queue, isTrusted: target.isTrusted)
        guard message.bodyLength <= target.sizeLimit else {
            throw Refusal.invalid("the message is larger than max_message_size (\(target.sizeLimit) bytes)")
        }
        return message
    }

    /// The permissions for the queue are checked again, because the body may have taken long to arrive.
    private func authorize(_ messages: [ImportedMessage], for target: Target, _ context: ManagementContext) async throws
    {
        let claims = target.isTrusted ? [] : Array(Set(messages.flatMap(\.claims)))
        try await view.runOperation(in: target.queue.vhost, for: context.principal, namesPermission: true) {
            operations, _, answer in
            try operations.access.check(.write, exchange: "")
            try operations.access.check(.write, queue: target.queue.name)
            try operations.access.check(claims)
            answer(.success(()))
        }
    }

    private func store(_ messages: [ImportedMessage], in queue: QueueRecord, _ context: ManagementContext) async throws
    {
        var storedCount = 0
        do {
            let target = try await view.read { MoveTarget(queue, in: $0.topology) }
            let deadline = Instant.now + Interval.seconds(10)
            while storedCount < messages.count {
                let rest = messages[storedCount...]
                let lengths = rest.lazy.map { $0.content.readyLength }
                let count = try await target.batchSize(of: lengths, deadline: deadline, view)
                guard count > 0 else { break }
                let refusedCount = try await publish(rest.prefix(count).map(\.content), to: queue)
                storedCount += count - refusedCount
                guard refusedCount == 0 else { break }
            }
            guard storedCount == messages.count else {
                throw HTTPError(
                    .badRequest,
                    message: "queue '\(queue.name)' is full; repeat the import with the same id to store the rest "
                        + "(it has \(storedCount) of this request's \(messages.count) messages)")
            }
        } catch {
            context.logChange("imported", count: storedCount, failure: error)
            throw error
        }
        context.logChange("imported", count: storedCount)
    }

    /// Returns the number of messages that the queue refused.
    private func publish(_ messages: [RestoredMessage], to queue: QueueRecord) async throws -> Int {
        let outcome: RestorationOutcome = try await view.ask { broker, done in
            guard let loop = broker.loop else { return done(.success(.unknown)) }
            // A publish cannot be withdrawn, so repeated requests must not pile up at a queue without a leader.
            loop.queues.counts(of: queue) { answer in
                guard answer != .timeout else { return done(.success(.unknown)) }
                loop.restore(messages, into: queue.group, adoptsKeys: true, mustFit: true) { done(.success($0)) }
            }
        }
        switch outcome {
        case .stored(let refusedCount): return refusedCount
        case .alarm(let reason): throw HTTPError(.serviceUnavailable, message: "publishers are blocked: \(reason)")
        case .unknown:
            throw HTTPError(.serviceUnavailable, message: "the queue did not confirm the messages; repeat the request")
        case .tooLarge: throw HTTPError(.badRequest, message: "the queue cannot store a message of this size")
        }
    }
}
