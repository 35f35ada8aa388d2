import Gateway
import Hummingbird
import ManagementFormat
import NIOCore
import Primitives
import StreamLog
import Topology

/// The routes through which `warren backup` and `warren restore` copy streams. Any node answers an administrator.
///
/// `GET /api/queues/VHOST/NAME/chunks?from=OFFSET` returns a `StreamBackupPart` with the chunks from that offset on.
/// Without `from`, the part lies at the stream's end and holds the stored offsets and the publisher sequences. A `POST`
/// of a part to the same path restores it, and can be repeated.
struct StreamBackupRoutes {
    let view: NodeView

    private struct Restored: ResponseEncodable {
        var messages: Int
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("queues/:vhost/:name/chunks") { request, context in
            let stream = try await stream(context)
            let from = request.query["from"]
            let offset = from.flatMap { UInt64($0) }
            guard (from == nil) == (offset == nil) else {
                throw HTTPError(.badRequest, message: "the 'from' parameter must be an offset")
            }
            return try await read(stream, from: offset)
        }
        group.post("queues/:vhost/:name/chunks") { request, context in
            let stream = try await stream(context)
            let body = try await request.bytes(context, upTo: BackupMessages.partLimit)
            return try await restore(body.withUnsafeReadableBytes { Bytes(copying: $0) }, into: stream)
        }
    }

    private func stream(_ context: ManagementContext) async throws -> QueueRecord {
        try context.principal.checkAdministrator()
        let (vhost, name) = (try context.part("vhost"), try context.part("name"))
        let queue = try await view.look { try Membership.queue(name, vhost: vhost, $0) }
        guard queue.type == .stream else { throw HTTPError(.badRequest, message: "queue '\(name)' is not a stream") }
        return queue
    }

    private func read(_ stream: QueueRecord, from offset: UInt64?) async throws -> ByteBuffer {
        let result: Result<StreamBackupPart, StreamBackupFailure> = try await view.ask(within: NodeView.changeLimit) {
            broker, done in
            guard let loop = broker.loop else { return done(.success(.failure(.unavailable))) }
            StreamBackups(loop).backUp(stream: stream.group, from: offset) { done(.success($0)) }
        }
        var writer = ByteWriter()
        try result.mapError { $0.response(about: stream) }.get().encode(into: &writer)
        return writer.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }

    private func restore(_ bytes: Bytes, into stream: QueueRecord) async throws -> Restored {
        let part: StreamBackupPart
        do {
            part = try StreamBackupPart(decoding: bytes)
        } catch {
            throw HTTPError(.badRequest, message: "the body is not a valid part of a stream's backup: \(error)")
        }
        let result: Result<Void, StreamBackupFailure> = try await view.ask(within: NodeView.changeLimit) {
            broker, done in
            guard let loop = broker.loop else { return done(.success(.failure(.unavailable))) }
            StreamBackups(loop).restore(part, into: stream.group) { done(.success($0)) }
        }
        try result.mapError { $0.response(about: stream) }.get()
        return Restored(messages: part.offsets.count)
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
