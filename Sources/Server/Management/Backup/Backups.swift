import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The routes through which `warren backup` and `warren restore` copy quorum queues. They are for administrators.
///
/// `POST /api/queues/VHOST/NAME/image` pins a point-in-time image of the messages; nodes other than the leader answer
/// 421. `GET …/image/ID?from=POSITION` returns the next position as a little-endian u64 (0 after the last part) and
/// `BackupMessages`; 503 if a retry may succeed, 410 if the image is gone. `POST …/restore?publisher=ID&first=NUMBER`
/// stores such messages and answers when a majority has them on disk. Their `PublishingID`s count up from `first`, so a
/// repeated request stores nothing twice. `POST …/restore/pause` takes the `pause` of an image, and needs no permission
/// in the virtual host.
///
/// For queues that forward to each other, `POST …/hold?seconds=N` first stops the forwarding. `POST …/image?hold=ID`
/// answers 410 unless that hold has lasted. `POST …/image/ID` ends the hold, and keeps an image that is not being read.
/// `GET /api/warren/routes` returns the metadata's `generation`, and that of the `last_change` to durable routes.
struct Backups {
    let view: NodeView

    private static let holdSeconds: ClosedRange<UInt64> = 1...60
    /// How many messages a restore decodes at a time. Small ones take many times their size in memory.
    private static let messagesPerStep = 16_384

    private struct HoldView: ResponseEncodable {
        var hold: UInt64
    }

    private struct ImageView: ResponseEncodable {
        var image: UInt64
        var messages: Int
        var milliseconds_since_move: UInt64
        var milliseconds_since_forwarding: UInt64
        var forwarding: Bool
        /// Compares with the `last_queue_id` of the routes.
        var queue_id: UInt64
        /// Nil unless the queue is paused.
        var pause: Pause?
    }

    private struct Pause: Encodable {
        var until: UInt64?
    }

    private struct RestoredPause: ResponseEncodable {
        /// False if the pause has ended since the backup.
        var paused: Bool
    }

    private struct RestoreResult: ResponseEncodable {
        var messages: Int
        var refused: Int
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/routes") { _, context in
            try context.principal.checkAdministrator()
            try await view.refresh()
            return try await view.read {
                RoutesView(
                    generation: $0.topology.generation, lastChange: $0.topology.lastRouteChange,
                    lastQueueID: $0.topology.lastID)
            }
        }
        group.post("queues/:vhost/:name/hold") { request, context in
            let queue = try await self.queue(context)
            guard let seconds = request.query["seconds"].flatMap({ UInt64($0) }), Backups.holdSeconds ~= seconds else {
                throw HTTPError(.badRequest, message: "'seconds' must be from 1 to \(Backups.holdSeconds.upperBound)")
            }
            return try await hold(queue, for: .seconds(seconds))
        }
        group.post("queues/:vhost/:name/image") { request, context in
            let queue = try await self.queue(context)
            return try await open(queue, under: try request.query["hold"].map { try Backups.id(String($0)) })
        }
        group.post("queues/:vhost/:name/image/:id") { _, context in
            let (queue, id) = (try await self.queue(context), try Backups.id(try context.part("id")))
            guard try await view.read({ $0.renewImage(id, of: queue.group) }) else {
                throw HTTPError(.gone, message: Backups.imageGoneMessage)
            }
            return Response(status: .noContent)
        }
        group.get("queues/:vhost/:name/image/:id") { request, context in
            guard let id = UInt64(try context.part("id")),
                let position = Int(request.query["from"] ?? "0")
            else { throw HTTPError(.badRequest, message: "the image ID and the 'from' parameter must be numbers") }
            return try await read(id, from: position, of: try await queue(context))
        }
        group.post("queues/:vhost/:name/restore") { request, context in
            let queue = try await restoreTarget(context)
            let parameters = request.query
            guard let publisher = parameters["publisher"].flatMap({ UInt64($0) }),
                let first = parameters["first"].flatMap({ UInt64($0) }), first <= CounterBound.stored
            else {
                throw HTTPError(
                    .badRequest, message: "the 'publisher' and 'first' parameters are required and must be numbers")
            }
            let body = Bytes(try await request.bytes(context, upTo: BackupMessages.partLimit))
            var total = RestoreResult(messages: 0, refused: 0)
            for run in try Backups.decode({ try BackupMessages.split(body, every: Backups.messagesPerStep) }) {
                let id = PublishingID(publisher: publisher, number: first + UInt64(total.messages))
                let step = try await restore(run, from: id, into: queue)
                total = RestoreResult(messages: total.messages + step.messages, refused: total.refused + step.refused)
            }
            return total
        }
        group.post("queues/:vhost/:name/restore/pause") { request, context in
            let queue = try await restoreTarget(context)
            let end = try QueuePauses.end(in: try await request.json(context))
            return try await pause(queue, until: end, user: context.principal.name)
        }
    }

    private func pause(_ queue: QueueRecord, until end: WallTime, user: String) async throws -> RestoredPause {
        guard try await view.read({ end > $0.clusterTime }) else { return RestoredPause(paused: false) }
        let deadline = Instant.now + view.changeTimeout
        let exists: Bool = try await view.ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            try QueuePauser(loop).pause(
                queue, until: end, user: user, while: { Instant.now < deadline }, { done(.success($0)) })
        }
        guard exists else { throw HTTPError(.notFound) }
        return RestoredPause(paused: true)
    }

    private func queue(_ context: ManagementContext) async throws -> QueueRecord {
        try context.principal.checkAdministrator()
        let vhost = try context.part("vhost")
        let name = try context.part("name")
        return try await view.read { try Membership.queue(name, vhost: vhost, $0) }
    }

    /// Declares the delay queue if the path names it, because definitions do not include that queue.
    private func restoreTarget(_ context: ManagementContext) async throws -> QueueRecord {
        try context.principal.checkAdministrator()
        guard try context.part("name") == QueueRecord.delayQueueName else { return try await queue(context) }
        let vhost = try context.part("vhost")
        return try await view.ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            broker.propose(.declareQueue(QueueDeclaration(delayQueueOf: vhost, on: loop))) { result in
                switch result {
                case .success(.queue(let record, _)): done(.success(record))
                case .success(.invalid(let reason)): done(.failure(HTTPError(.badRequest, message: reason)))
                default: done(.failure(HTTPError(.serviceUnavailable, message: "the delay queue was not created")))
                }
            }
        }
    }

    private static func id(_ text: String) throws -> UInt64 {
        guard let id = UInt64(text) else { throw HTTPError(.badRequest, message: "an ID must be a number") }
        return id
    }

    private func hold(_ queue: QueueRecord, for lease: Interval) async throws -> HoldView {
        try await view.ask { broker, done in
            broker.holdForwarding(of: queue.group, for: lease) { answer in
                guard case .held(let id) = answer else { return done(.failure(Backups.notLeaderError(queue))) }
                done(.success(HoldView(hold: id)))
            }
        }
    }

    private func open(_ queue: QueueRecord, under hold: UInt64?) async throws -> ImageView {
        let answer: QueueImageAnswer = try await view.ask { broker, done in
            broker.openImage(of: queue.group, hold: hold) { done(.success($0)) }
        }
        guard case .opened(let image) = answer else { throw Backups.notLeaderError(queue) }
        guard image.isHeld || hold == nil else {
            throw HTTPError(
                .gone,
                message: "queue '\(queue.name)' may have forwarded messages that the backup lacks, because its leader "
                    + "changed, another backup started or this one was too slow")
        }
        return ImageView(
            image: image.id, messages: image.messageCount, milliseconds_since_move: image.millisecondsSinceMove,
            milliseconds_since_forwarding: image.millisecondsSinceForwarding, forwarding: image.isForwarding,
            queue_id: queue.id,
            pause: image.pausedUntil.map { Pause(until: $0 == QueueMachine.indefinitely ? nil : $0.milliseconds) })
    }

    private static let imageGoneMessage =
        "the queue image was discarded, because the queue's leader changed or another backup started"

    private static func notLeaderError(_ queue: QueueRecord) -> HTTPError {
        HTTPError(.misdirectedRequest, message: "this node is not the leader of queue '\(queue.name)'")
    }

    private func read(_ id: UInt64, from position: Int, of queue: QueueRecord) async throws -> ByteBuffer {
        let part: QueueImagePart = try await view.ask { broker, done in
            broker.readImage(id, of: queue.group, from: position) { answer in
                switch answer {
                case .part(let part): done(.success(part))
                case .gone: done(.failure(HTTPError(.gone, message: Backups.imageGoneMessage)))
                case .held, .opened, .unreadable:
                    done(
                        .failure(
                            HTTPError(.serviceUnavailable, message: "the queue image cannot be read at the moment")))
                }
            }
        }
        var messages = BackupMessages()
        messages.messages = part.messages.map { ($0.body, $0.due) }
        if queue.isDelayQueue {
            let topology = try await view.read { $0.topology }
            let copies = DelayedRoute.saved(part.messages.map(\.body), of: queue.vhost, in: topology)
            messages.messages = zip(copies, part.messages).map { ($0, $1.due) }
        }
        var writer = ByteWriter()
        writer.write(UInt64(part.next ?? 0))
        messages.encode(into: &writer)
        return writer.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }

    private static func decode<Value>(_ body: () throws -> Value) throws -> Value {
        do { return try body() } catch {
            throw HTTPError(.badRequest, message: "the body does not contain valid backup messages: \(error)")
        }
    }

    private func restore(
        _ bytes: Bytes, from first: PublishingID, into queue: QueueRecord
    ) async throws -> RestoreResult {
        let now = try await view.read { $0.clusterTime }
        let messages = try Backups.decode {
            try BackupMessages(decoding: bytes).messages.enumerated().map { position, entry in
                try RestoredMessage(
                    entry.message, due: entry.due, now: now,
                    id: PublishingID(publisher: first.publisher, number: first.number + UInt64(position)))
            }
        }
        let outcome: RestorationOutcome = try await view.ask { broker, done in
            guard let loop = broker.loop else { return done(.success(.unknown)) }
            let admitted = messages.admitted()
            loop.restore(admitted, into: queue.group, adoptsKeys: true) { done(.success($0)) }
        }
        switch outcome {
        case .stored(let refused): return RestoreResult(messages: messages.count, refused: refused)
        case .unknown:
            throw HTTPError(
                .serviceUnavailable,
                message: "the queue did not confirm the messages; they may or may not have been stored")
        case .alarm(let reason):
            throw HTTPError(.serviceUnavailable, message: "publishers are blocked: \(reason)")
        case .tooLarge(let limit):
            throw HTTPError(
                .badRequest,
                message: "a message of queue '\(queue.name)' is larger than max_message_size (\(limit) bytes)")
        }
    }
}
