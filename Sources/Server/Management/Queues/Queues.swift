import Foundation
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import Primitives
import QuorumQueue
import Topology

/// `/api/queues`: the queues, and declaring, purging and deleting them.
struct Queues {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        for path in ["queues", "queues/detailed"] {
            group.get(RouterPath(path)) { request, context in
                try await respond(to: request, context, QueueScope(for: context.principal))
            }
        }
        group.get("users/:user/queues") { request, context in
            let scope = QueueScope(for: context.principal, user: try context.part("user"))
            return try await respond(to: request, context, scope)
        }
        group.get("queues/:vhost") { request, context in
            let vhost = try await view.virtualHost(context).name
            return try await respond(to: request, context, QueueScope(for: context.principal, vhost: vhost))
        }
        group.get("queues/:vhost/:name") { request, context in
            let principal = context.principal
            return try await view.sampled(.queue, for: request) { _ in
                var queue = try await view.describeWithConsumers(try await view.queue(context))
                queue.details.consumer_details?.removeAll { !principal.sees($0) }
                return queue
            }
        }
        group.put("queues/:vhost/:name") { request, context in
            try await declare(try QueuePath(context), try await request.json(context), context.principal)
        }
        group.delete("queues/:vhost/:name") { request, context in
            let conditions = SealConditions(
                ifEmpty: request.query["if-empty"] == "true", ifUnused: request.query["if-unused"] == "true")
            return try await delete(try QueuePath(context), conditions, context.principal)
        }
        group.delete("queues/:vhost/:name/contents") { _, context in
            try await perform(.purge, on: try QueuePath(context), context.principal)
        }
        group.delete("queues/:vhost/:name/dead-letters") { _, context in
            if try await MessageEdits(view: view).editAllParked(.delete, context) {
                return Response(status: .noContent)
            }
            return try await perform(.purgeDeadLetters, on: try QueuePath(context), context.principal)
        }
        group.post("queues/:vhost/:name/dead-letters/requeue") { _, context in
            if try await MessageEdits(view: view).editAllParked(.makeReady, context) {
                return Response(status: .noContent)
            }
            return try await perform(.reviveDeadLetters, on: try QueuePath(context), context.principal)
        }
    }

    private struct QueuePath: Sendable {
        var vhost: String
        var name: String

        init(_ context: ManagementContext) throws {
            vhost = try context.part("vhost")
            name = try context.part("name")
        }
    }

    private func respond(
        to request: Request, _ context: ManagementContext, _ scope: QueueScope
    ) async throws -> Response {
        let query = try ListQuery(request)
        let hasExtras = request.query.contains { $0.key == "diagnosis" || $0.key.hasSuffix("_age") }
        guard query.page == nil, !hasExtras, try await view.read({ $0.topology.groupCount }) >= ScanLanes.minQueueCount
        else { return try await list(request, context.principal, scope).response(from: request, context: context) }
        return try await largeListResponse(of: try await QueueSelection(view, query, scope), query)
    }

    /// Encodes a batch of queues at a time, because encoding takes many times the memory of the resulting text.
    private func largeListResponse(of selection: QueueSelection, _ query: ListQuery) async throws -> Response {
        var reader = QueueReader(view, count: selection.items.count, for: query)
        var parts = [ByteBuffer(string: "[")]
        for batch in selection.items.batches(of: ScanLanes.minQueueCount) {
            let queues = try await reader.describe(selection.records(of: batch))
            let array = JSON.array(try JSON.rows(of: queues, columns: query.columns)).utf8
            if parts.count > 1 { parts.append(ByteBuffer(string: ",")) }
            parts.append(ByteBuffer(bytes: array.dropFirst().dropLast()))
        }
        parts.append(ByteBuffer(string: "]"))
        return Response(jsonText: ResponseBody(contentsOf: parts))
    }

    private func list(
        _ request: Request, _ principal: Principal, _ scope: QueueScope
    ) async throws -> SampledAnswer<QueueList> {
        try await view.sampled(.queue, for: request) { query in
            guard request.query["diagnosis"] == "true" else { return try await list(by: query, scope) }
            guard let size = query.page?.size, size <= QueueDiagnoses.largestPage else {
                throw HTTPError(
                    .badRequest,
                    message: "'diagnosis' needs 'page', and a 'page_size' of at most \(QueueDiagnoses.largestPage)")
            }
            // The diagnosis needs the names, so the columns are selected afterwards.
            var allColumnsQuery = query
            allColumnsQuery.columns = []
            let page = try JSON(of: try await list(by: allColumnsQuery, scope))
            let items = try await QueueDiagnoses(view: view).add(to: page["items"]?.array ?? [], for: principal)
            return .chosen(page.setting("items", to: .array(items.map { $0.narrowed(to: query.columns) })))
        }
    }

    private func list(by query: ListQuery, _ scope: QueueScope) async throws -> QueueList {
        guard let page = query.page else {
            // The caller applies the query.
            let all = try await QueueSelection(view, ListQuery { _ in nil }, scope)
            return .all(try await view.describe(all.records(of: all.items[...]), for: query))
        }
        let selection = try await QueueSelection(view, query, scope)
        let found = selection.items.count
        let records = selection.records(of: selection.items[try page.range(of: found)])
        var items = try await view.describe(
            query.isInOrderOfNames ? records : records.sorted { $0.id < $1.id }, for: query)
        // The statistics may have changed since the queues were selected.
        if !query.isInOrderOfNames { items = query.sorted(items, name: \.name) { $0.value(at: $1) } }
        guard query.columns.isEmpty else {
            let narrowedItems = try JSON.rows(of: items, columns: query.columns)
            return .chosen(page.answer(narrowedItems, found: found, of: selection.total).json)
        }
        return .page(page.answer(items, found: found, of: selection.total))
    }

    private enum QueueList: ResponseEncodable, PreFilteredAnswer {
        case all([QueueView])
        case page(PageView<QueueView>)
        case chosen(JSON)

        var unqueried: (any Encodable)? { if case .all(let queues) = self { queues } else { nil } }

        func encode(to encoder: any Encoder) throws {
            switch self {
            case .all(let queues): try queues.encode(to: encoder)
            case .page(let page): try page.encode(to: encoder)
            case .chosen(let page): try page.encode(to: encoder)
            }
        }
    }

    // MARK: Changes

    private func declare(_ target: QueuePath, _ body: JSON, _ principal: Principal) async throws -> Response {
        let durable = try body.flag("durable") ?? true
        let autoDelete = try body.flag("auto_delete") ?? false
        guard let arguments = (body["arguments"] ?? .null).fieldTable else {
            throw HTTPError(.badRequest, message: "arguments must be an object")
        }
        let isNew = try await view.runOperation(in: target.vhost, for: principal) { operations, broker, answer in
            let name = operations.access.normalizedName(queue: target.name)
            try operations.access.check(.configure, queue: name)
            try QueueRequest.check(name: name, vhost: target.vhost)
            operations.declare(QueueRequest(name, durable: durable, autoDelete: autoDelete, arguments: arguments)) {
                result in
                guard case .success(let queue) = result, queue.isNew, let loop = broker.loop else {
                    return answer(result.map(\.isNew))
                }
                // Wait for a reply from the new queue, so that it has a leader when the client gets the response.
                loop.queues.counts(of: queue.record) { _ in answer(.success(true)) }
            }
        }
        return Response(status: isNew ? .created : .noContent)
    }

    // The path must match the queue's name exactly. There is no second lookup with line breaks stripped.

    private func delete(_ target: QueuePath, _ conditions: SealConditions, _ principal: Principal) async throws
        -> Response
    {
        try await view.refresh()
        let deletedCount = try await view.runOperation(in: target.vhost, for: principal) { operations, _, answer in
            _ = try operations.access.queue(named: target.name, .configure)
            operations.deleteQueue(target.name, conditions, isCounted: false, answer)
        }
        guard deletedCount != nil else { throw HTTPError(.notFound) }
        return Response(status: .noContent)
    }

    private func perform(_ action: BulkAction, on target: QueuePath, _ principal: Principal) async throws -> Response {
        _ = try await view.runOperation(in: target.vhost, for: principal) { operations, _, answer in
            _ = try operations.access.queue(named: target.name, .read)
            operations.perform(action, on: target.name, answer)
        }
        return Response(status: .noContent)
    }
}
