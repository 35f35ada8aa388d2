import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import NodeTypes
import Primitives
import QueueHost
import StreamLog
import Topology

/// The routes through which `warren backup`, `warren restore` and `warren migrate` copy streams and the message
/// histories of queues. Any node answers an administrator.
///
/// `GET /api/queues/VHOST/NAME/chunks?from=OFFSET` returns a `StreamBackupPart` with the chunks from that offset on.
/// Lost messages are an error unless `skip_lost=true` asks for a gap in their place. Without `from`, the part is the
/// final one, and holds the stored offsets and the publisher sequences. A `POST` of a part to the same path restores
/// it.
///
/// `GET …/copy` returns the progress of a `StreamCopy`, and a `POST` of a part continues it. With `open=true`, the
/// source may still receive messages. `sequences=false` keeps the copy from changing publisher sequences.
///
/// Every `POST` can be repeated.
struct StreamBackupRoutes {
    let view: NodeView

    private struct RestoreResult: ResponseEncodable {
        var messages: Int
    }

    private struct CopyState: ResponseEncodable {
        var first_offset: UInt64
        var next_offset: UInt64
        /// The source's offset at which the copy continues; nil if the stream is not a copy.
        var copied_offset: UInt64?
        /// The source's time of the newest copied message, in milliseconds since 1970.
        var copied_time: UInt64
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("queues/:vhost/:name/chunks") { request, context in
            let stream = try await stream(context, orHistory: true)
            let from = request.query["from"]
            let offset = from.flatMap { UInt64($0) }
            guard (from == nil) == (offset == nil) else {
                throw HTTPError(.badRequest, message: "the 'from' parameter must be an offset")
            }
            return try await read(stream, from: offset, skipsLost: request.query["skip_lost"] == "true")
        }
        group.post("queues/:vhost/:name/chunks") { request, context in
            let stream = try await stream(context, orHistory: false)
            let part = try await part(request, context)
            try await perform(on: stream) { $0.restore(part, into: stream.group, $1) }
            return RestoreResult(messages: part.messageCount)
        }
        group.get("queues/:vhost/:name/copy") { _, context in
            let stream = try await stream(context, orHistory: true)
            let state = try await perform(on: stream) { $0.checkpoint(of: stream.group, withNames: false, $1) }
            return CopyState(
                first_offset: state.offsets.lowerBound, next_offset: state.offsets.upperBound,
                copied_offset: state.copiedOffset, copied_time: state.copiedTime.milliseconds)
        }
        group.post("queues/:vhost/:name/copy") { request, context in
            let stream = try await stream(context, orHistory: true)
            let part = try await part(request, context)
            let isOpen = request.query["open"] == "true"
            let takesSequences = request.query["sequences"] != "false"
            try await perform(on: stream) {
                $0.copy(part, into: stream, isOpen: isOpen, takesSequences: takesSequences, $1)
            }
            return RestoreResult(messages: part.messageCount)
        }
    }

    private func stream(_ context: ManagementContext, orHistory: Bool) async throws -> QueueRecord {
        try context.principal.checkAdministrator()
        let vhost = try context.part("vhost")
        let name = try context.part("name")
        return try await view.read { broker in
            let queue = try Membership.queue(name, vhost: vhost, broker)
            let topology = broker.topology
            guard queue.type != .stream else { return queue }
            guard orHistory, StreamSettings(of: queue, in: topology).role == .history else {
                throw HTTPError(.badRequest, message: "queue '\(name)' is not a stream")
            }
            return queue
        }
    }

    private func perform<Value: Sendable>(
        on stream: QueueRecord,
        _ work: @escaping @Sendable (StreamBackups, @escaping StreamBackups.Answer<Value>) -> Void
    ) async throws -> Value {
        let result: Result<Value, StreamBackupFailure> = try await view.ask {
            broker, done in
            guard let loop = broker.loop else { return done(.success(.failure(.unavailable))) }
            work(StreamBackups(loop)) { done(.success($0)) }
        }
        return try result.mapError { $0.response(about: stream) }.get()
    }

    private func read(_ stream: QueueRecord, from offset: UInt64?, skipsLost: Bool) async throws -> ByteBuffer {
        let part: StreamBackupPart = try await perform(on: stream) { backups, answer in
            guard let offset else { return backups.backUpEnd(of: stream.group, answer) }
            backups.backUp(stream: stream.group, from: offset, answer)
        }
        guard skipsLost || part.loss == nil else {
            let range = "\(part.offsets.lowerBound) to \(part.offsets.upperBound - 1)"
            throw HTTPError(.gone, message: "no running replica has offsets \(range) of stream '\(stream.name)'")
        }
        return part.encoded.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }

    private func part(_ request: Request, _ context: ManagementContext) async throws -> StreamBackupPart {
        let body = try await request.bytes(context, upTo: BackupMessages.partLimit)
        do {
            return try StreamBackupPart(decoding: body.withUnsafeBytes { Bytes(copying: $0) })
        } catch {
            throw HTTPError(.badRequest, message: "the body is not a valid part of a stream's backup: \(error)")
        }
    }
}

extension StreamBackupFailure {
    fileprivate func response(about stream: QueueRecord) -> HTTPError {
        let name = "stream '\(stream.name)'"
        return switch self {
        case .streamDeleted: HTTPError(.notFound, message: "\(name) was deleted")
        case .unavailable: HTTPError(.serviceUnavailable, message: "\(name) did not respond")
        case .alarm(let reason): HTTPError(.serviceUnavailable, message: "publishers are blocked: \(reason)")
        case .conflict:
            HTTPError(.conflict, message: "\(name) has received other messages at the backup's offsets; delete it")
        case .tooLarge(let limit):
            HTTPError(.badRequest, message: "a message of \(name) is larger than max_message_size (\(limit) bytes)")
        }
    }
}
