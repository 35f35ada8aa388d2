import Gateway
import GatewayHost
import Hummingbird
import MQTT
import MQTTStore
import ManagementFormat
import NIOCore
import NodeRuntime
import Primitives
import Topology

/// The routes through which `warren backup` and `warren restore` copy MQTT stores. Any node answers an administrator.
///
/// `GET /api/warren/mqtt/VHOST/backup?from=CURSOR` returns a line of JSON and a page of records. The line has the
/// `next` cursor, unless the page is the last, and the page's `contents`. A `POST` of a page to the same path restores
/// its records, and can be repeated.
struct MQTTBackupRoutes {
    let view: NodeView

    private struct RestoreResult: ResponseEncodable {
        /// The records that did not fit within the store's limits.
        var refused: Int
        /// The sessions that were not restored because the store already has them.
        var existing_sessions: Int
        var contents: JSON
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/mqtt/:vhost/backup") { request, context in
            try context.principal.checkAdministrator()
            guard let cursor = request.query["from"].map({ ExportCursor(token: String($0)) }) ?? ExportCursor() else {
                throw HTTPError(.badRequest, message: "the 'from' parameter must be the cursor of an earlier page")
            }
            guard case .export(let page, let next) = try await MQTTStorePath(view, context).ask(.export(cursor)) else {
                throw HTTPError(.notFound)
            }
            let contents = MQTTBackupRoutes.contents(of: try RestoreCommand.all(in: page))
            let head: JSON = ["next": next.map { .string($0.token) } ?? .null, "contents": contents]
            var body = ByteBuffer(string: "\(head)\n")
            page.withUnsafeBytes { _ = body.writeBytes($0) }
            return body
        }
        group.post("warren/mqtt/:vhost/backup") { request, context in
            try context.principal.checkAdministrator()
            let store = try await MQTTStorePath(view, context)
            let body = try await request.bytes(context, upTo: BackupMessages.partLimit)
            return try await restore(body.withUnsafeBytes { Bytes(copying: $0) }, into: store)
        }
    }

    private func restore(_ page: Bytes, into store: MQTTStorePath) async throws -> RestoreResult {
        let records: [RestoreCommand]
        do {
            records = try RestoreCommand.all(in: page)
        } catch {
            throw HTTPError(.badRequest, message: "the body is not a valid page of an MQTT backup: \(error)")
        }
        try await view.read { broker in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            let group = broker.topology.mqttStore(vhost: store.vhost)?.group
            guard (group.flatMap(loop.queueAlarms.reason) ?? loop.alarms.reason) == nil else {
                throw HTTPError(.serviceUnavailable, message: "publishers are blocked by a memory or disk alarm")
            }
            let limit = loop.configuration.maxMessageSize
            guard records.allSatisfy({ $0.message?.payload.count ?? 0 <= limit }) else {
                throw HTTPError(
                    .badRequest, message: "an MQTT message is larger than max_message_size (\(limit) bytes)")
            }
        }
        let outcomes = try await store.submit(records.map(MQTTStoreCommand.restore))
        guard !outcomes.contains(.gone) else { throw HTTPError(.notFound, message: "the MQTT store was deleted") }
        let existingCount = zip(records, outcomes).count { if case .session = $0 { $1 == .notFound } else { false } }
        return RestoreResult(
            refused: outcomes.count { $0 == .quotaExceeded }, existing_sessions: existingCount,
            contents: MQTTBackupRoutes.contents(of: records))
    }

    private static func contents(of records: [RestoreCommand]) -> JSON {
        var sessions: Int64 = 0
        var queued: Int64 = 0
        var retained: Int64 = 0
        for record in records {
            switch record {
            case .session: sessions += 1
            case .deliveries(_, _, let deliveries): queued += Int64(deliveries.count)
            case .retained: retained += 1
            case .message, .finish: break
            }
        }
        return ["sessions": .integer(sessions), "queued": .integer(queued), "retained": .integer(retained)]
    }
}
