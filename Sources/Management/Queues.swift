import AMQP
import Broker
import Hummingbird
import ManagementFormat
import Primitives
import QuorumQueue
import Replication
import Topology

/// `/api/queues`: the queues, and declaring, purging and deleting them.
struct Queues {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        for path in ["queues", "queues/detailed"] {
            group.get(RouterPath(path)) { request, context in
                let visitor = context.visitor
                return try await list(request) { visitor.sees(vhost: $0.vhost, in: $1.topology) }
            }
        }
        group.get("queues/:vhost") { request, context in
            let vhost = try context.part("vhost")
            let visitor = context.visitor
            _ = try await view.look { try VirtualHosts.find(vhost, visitor, $0) }
            return try await list(request) { queue, _ in queue.vhost.hasSameBytes(as: vhost) }
        }
        group.get("queues/:vhost/:name") { _, context in
            let place = try Place(context)
            let visitor = context.visitor
            let record = try await view.look { broker in
                _ = try VirtualHosts.find(place.vhost, visitor, broker)
                return try place.find(broker)
            }
            var queue = try await view.describe([record])[0]
            let own = ConsumerView.Queue(name: place.name, vhost: place.vhost)
            queue.consumer_details = try await view.askAll(ConsumersQuestion(queue: own)).joined()
                .filter { $0.queue == own && visitor.sees($0) }
            return queue
        }
        group.put("queues/:vhost/:name") { request, context in
            var place = try Place(context)
            let (name, vhost) = (place.name, place.vhost)
            place.name = try await view.look { $0.topology.plainName(queue: name, vhost: vhost) }
            return try await declare(place, try await request.json(context), context.visitor)
        }
        group.delete("queues/:vhost/:name") { request, context in
            let place = try Place(context)
            let conditions = request.query
            return try await delete(
                place, ifEmpty: conditions["if-empty"] == "true", ifUnused: conditions["if-unused"] == "true",
                context.visitor)
        }
        group.delete("queues/:vhost/:name/contents") { _, context in
            try await perform(.purge, on: try Place(context), context.visitor)
        }
        group.delete("queues/:vhost/:name/dead-letters") { _, context in
            try await perform(.purgeDeadLetters, on: try Place(context), context.visitor)
        }
        group.post("queues/:vhost/:name/dead-letters/requeue") { _, context in
            try await perform(.reviveDeadLetters, on: try Place(context), context.visitor)
        }
    }

    /// The queue that a path names.
    private struct Place: Sendable {
        var vhost: String
        var name: String

        init(_ context: ManagementContext) throws {
            vhost = try context.part("vhost")
            name = try context.part("name")
        }

        func find(_ broker: NodeBroker) throws -> QueueRecord {
            guard let record = broker.topology.queue(name, vhost: vhost) else { throw HTTPError(.notFound) }
            return record
        }

        /// Finds the virtual host and asks whether the visitor may do this to the queue.
        func check(_ kind: PermissionKind, _ visitor: Visitor, _ broker: NodeBroker) throws {
            _ = try VirtualHosts.find(vhost, visitor, broker)
            guard broker.topology.allows(user: visitor.name, vhost: vhost, kind, name) else {
                throw Refusals.accessRefused
            }
        }

        /// Whether the visitor may have the queue's dead letters go to an exchange.
        func mayLead(to exchange: String, _ visitor: Visitor, _ broker: NodeBroker) -> Bool {
            let topology = broker.topology
            return topology.allows(user: visitor.name, vhost: vhost, .read, name)
                && topology.allows(user: visitor.name, vhost: vhost, .write, exchange)
        }
    }

    /// A page is made of its queues alone, however many there are; in the order of names nobody looks at the others.
    private func list(
        _ request: Request, _ isMeant: @escaping @Sendable (QueueRecord, NodeBroker) -> Bool
    ) async throws -> QueueList {
        let query = try ListQuery(request)
        guard let page = query.page else { return .all(try await view.queues(isMeant)) }
        guard query.isInOrderOfNames else {
            return .chosen(
                try query.apply(try await view.queues(isMeant), name: \.name, value: { $0.value(at: $1) }) {
                    try JSON(of: $0)
                })
        }
        let records = try await view.lookAtQueues { queue, broker in isMeant(queue, broker) ? queue : nil }
        var named = records.filter { page.name?.matches($0.name) ?? true }
        let isByName = query.sort != nil
        named.sort { isByName ? ($0.name, $0.vhost) < ($1.name, $1.vhost) : ($0.vhost, $0.name) < ($1.vhost, $1.name) }
        if query.isReversed { named.reverse() }
        let range = try page.range(of: named.count)
        let items = try await view.describe(Array(named[range]))
        guard query.columns.isEmpty else {
            let narrow = try items.map { try JSON(of: $0).narrowed(to: query.columns) }
            return .chosen(page.answer(narrow, found: named.count, of: records.count).json)
        }
        return .page(page.answer(items, found: named.count, of: records.count))
    }

    private enum QueueList: ResponseEncodable, QueriedAnswer {
        case all([QueueView])
        case page(PageView<QueueView>)
        case chosen(JSON)

        var isFinal: Bool { if case .all = self { false } else { true } }

        func encode(to encoder: any Encoder) throws {
            switch self {
            case .all(let queues): try queues.encode(to: encoder)
            case .page(let page): try page.encode(to: encoder)
            case .chosen(let page): try page.encode(to: encoder)
            }
        }
    }

    // MARK: Changes

    private func declare(_ place: Place, _ body: JSON, _ visitor: Visitor) async throws -> Response {
        let durable = try body.flag("durable") ?? true
        let autoDelete = try body.flag("auto_delete") ?? false
        let given = body["arguments"] ?? .null
        guard let arguments = given == .null ? [:] : given.fieldTable else {
            throw HTTPError(.badRequest, message: "arguments must be an object")
        }
        let declaration = try await view.look { broker in
            try place.check(.configure, visitor, broker)
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            return try loop.declaration(
                of: place.name, vhost: place.vhost, durable: durable, autoDelete: autoDelete, arguments: arguments,
                user: visitor.name)
        }
        if case .string(let exchange)? = declaration.arguments["x-dead-letter-exchange"],
            !(try await view.look({ place.mayLead(to: exchange, visitor, $0) }))
        {
            return try await declareAgain(place, declaration)
        }
        while true {
            let outcome = try await view.propose { _ in .declareQueue(declaration) }
            try outcome.check()
            guard case .queue(let record, let isCreated) = outcome else { return Response(status: .noContent) }
            // Whoever is told of a queue finds it with a leader, and it is not about to go.
            guard try await view.countsAnswer(of: record) == .queueGone, !isCreated else {
                return Response(status: isCreated ? .created : .noContent)
            }
        }
    }

    /// A declaration by somebody who may not have the queue send its dead letters where it is to: as over AMQP it is
    /// right where the queue is there already.
    private func declareAgain(_ place: Place, _ declaration: QueueDeclaration) async throws -> Response {
        try await view.refresh()
        return try await view.look { broker in
            guard let existing = broker.topology.queue(place.name, vhost: place.vhost) else {
                throw Refusals.accessRefused
            }
            try Queues.checkExclusive(existing)
            if let difference = existing.difference(from: declaration) {
                try TopologyOutcome.inequivalent(difference).check()
            }
            return Response(status: .noContent)
        }
    }

    private func delete(
        _ place: Place, ifEmpty: Bool, ifUnused: Bool, _ visitor: Visitor
    ) async throws -> Response {
        // What is deleted is the queue that has the name now.
        try await view.refresh()
        let record = try await find(place, .configure, visitor)
        if ifEmpty || ifUnused {
            try await seal(record, ifEmpty: ifEmpty, ifUnused: ifUnused)
        } else {
            try await view.whenBuried(record)
        }
        try await view.propose { _ in
            .deleteQueue(vhost: place.vhost, name: place.name, expected: record.id)
        }.check()
        return Response(status: .noContent)
    }

    /// Refuses to delete a queue that is needed, and has one that is not take nothing from here on.
    private func seal(_ record: QueueRecord, ifEmpty: Bool, ifUnused: Bool) async throws {
        var refusal: String?
        if try await view.look({ $0.topology.isEnabled(.queueRules2) }) {
            var conditions: SealConditions = ifEmpty ? .ifEmpty : []
            if ifUnused { conditions.insert(.ifUnused) }
            if case .inUse(let ready, _, let consumers)? = try await view.seal(record, conditions) {
                refusal = QueueCounts.objection(ready: ready, consumers: consumers)
            }
        } else {
            guard let counts = try await view.counts(of: record) else { throw NodeView.Timeout() }
            let (ready, consumers) = (ifEmpty ? counts.ready : 0, ifUnused ? counts.consumers : 0)
            if ready + consumers > 0 { refusal = QueueCounts.objection(ready: ready, consumers: consumers) }
        }
        if let refusal { throw HTTPError(.badRequest, message: "the queue is \(refusal)") }
    }

    private func perform(
        _ action: BulkAction, on place: Place, _ visitor: Visitor
    ) async throws -> Response {
        let record = try await find(place, .read, visitor)
        if try await view.perform(action, on: record) != nil { return Response(status: .noContent) }
        // Its name may lead to another one since.
        try await view.refresh()
        let successor = try await find(place, .read, visitor)
        guard try await view.perform(action, on: successor) != nil else { throw HTTPError(.notFound) }
        return Response(status: .noContent)
    }

    /// The queue, if the visitor may do this to it.
    private func find(_ place: Place, _ kind: PermissionKind, _ visitor: Visitor) async throws -> QueueRecord {
        try await view.look { broker in
            try place.check(kind, visitor, broker)
            let record = try place.find(broker)
            try Queues.checkExclusive(record)
            return record
        }
    }

    /// An exclusive queue is its connection's alone.
    private static func checkExclusive(_ record: QueueRecord) throws {
        guard record.isExclusive else { return }
        let resource = TopologyResource.queue(record.name, vhost: record.vhost)
        throw HTTPError(.badRequest, message: "RESOURCE_LOCKED - cannot obtain exclusive access to locked \(resource)")
    }
}
