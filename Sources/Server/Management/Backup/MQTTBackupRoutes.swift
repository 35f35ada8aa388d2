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
/// `GET /api/warren/mqtt/VHOST/backup?from=CURSOR` returns an `MQTTPageHeader` on one line, and a page of records.
/// A `POST` of a page to the same path restores its records, and can be repeated.
struct MQTTBackupRoutes {
    let view: NodeView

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
            let head = try JSON(of: MQTTPageHeader(next: next?.token, contents))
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

    private func restore(_ page: Bytes, into store: MQTTStorePath) async throws -> MQTTRestoreResult {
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
        return MQTTRestoreResult(
            refused: outcomes.count { $0 == .quotaExceeded }, existingSessions: existingCount,
            MQTTBackupRoutes.contents(of: records))
    }

    private static func contents(of records: [RestoreCommand]) -> MQTTContents {
        records.reduce(into: MQTTContents()) { contents, record in
            switch record {
            case .session: contents.sessions += 1
            case .deliveries(_, _, let deliveries): contents.queued += deliveries.count
            case .retained: contents.retained += 1
            case .message, .finish: break
            }
        }
    }
}
