import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// `GET /api/queues/VHOST/NAME/messages` and `…/messages/origins`: shows messages without taking them.
struct BrowseRoutes {
    let view: NodeView

    /// After this time, a request returns the messages found so far and a cursor.
    private static let searchTime = Interval.seconds(2)

    struct Origin: Encodable {
        var queue: JSON
        var reason: JSON
        var messages: Int
        var exists: Bool
    }

    struct Answer: ResponseEncodable {
        var messages: [ListedMessage]?
        var origins: [Origin]?
        var next: String?
        let end: String
        let scanned: Int
        let total: Int

        init(_ page: BrowsedPage) {
            next = page.next?.text
            end = page.end.text
            scanned = page.scanned
            total = page.total
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("queues/:vhost/:name/messages") { request, context -> Response in
            let query = try Self.query(of: request, known: MessageSelection.members + MessageListing.parameters)
            var listing = try MessageListing(of: try await readableQueue(context), query, view: view)
            return try await view.lanes.messageLists.run {
                try await listing.answer(until: .now + Self.searchTime).response(from: request, context: context)
            }
        }
        group.get("queues/:vhost/:name/messages/origins") { request, context -> Answer in
            let query = try Self.query(of: request, known: MessageSelection.members.filter { $0 != "count" })
            return try await origins(in: try await readableQueue(context), MessageSelection(query))
        }
    }

    /// A misspelled or repeated criterion would otherwise select too many messages.
    private static func query(of request: Request, known: [String]) throws -> JSON {
        for name in known where request.query.count(where: { $0.key == name }) > 1 {
            throw HTTPError(.badRequest, message: "'\(name)' is given twice")
        }
        let acceptedNames = known + ["", "current"]
        guard let unknown = request.query.first(where: { !acceptedNames.contains(String($0.key)) }) else {
            return request.queryObject
        }
        throw HTTPError(
            .badRequest,
            message: "unknown parameter '\(unknown.key.prefix(100))': use \(known.joined(separator: ", "))")
    }

    private func readableQueue(_ context: ManagementContext) async throws -> QueueRecord {
        let (vhost, name) = (try context.part("vhost"), try context.part("name"))
        // The queue may just have been declared through another node.
        if try await view.read({ $0.topology.queue(name, vhost: vhost) == nil }) { try await view.refresh() }
        return try await view.runOperation(in: vhost, for: context.principal, namesPermission: true) {
            (operations, _, answer: @escaping Operations.Answer<QueueRecord>) in
            answer(.success(try operations.access.queue(named: name, .read)))
        }
    }

    private func origins(in queue: QueueRecord, _ selection: MessageSelection) async throws -> Answer {
        let page = try await MessageBrowser(view: view)
            .page(of: queue, selection, limit: .max, goal: .origins, until: .now + Self.searchTime)
        let topology = try await view.read { $0.topology }
        func json(_ name: Bytes) -> JSON { name.isEmpty ? .null : .string(String(decoding: name)) }
        let origins = page.origins.map { group, count in
            Origin(
                queue: json(group.queue), reason: json(group.reason), messages: count,
                exists: topology.queue(String(decoding: group.queue), vhost: queue.vhost) != nil)
        }
        var answer = Answer(page)
        answer.origins = origins.sorted {
            ($1.messages, $0.queue.text, $0.reason.text) < ($0.messages, $1.queue.text, $1.reason.text)
        }
        return answer
    }
}
