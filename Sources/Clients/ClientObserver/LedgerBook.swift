import AMQP

/// The clients, queues, exchanges and routes that the relay has seen, with their counts and incidents.
final class LedgerBook {
    private struct Address: Hashable {
        let vhost: String
        var exchange = ""
        /// A routing key, or a queue's name.
        var key = ""
    }

    private struct Exchange {
        var type: String?
        var hasSubscriber = false
        var hasWorkQueue = false
    }

    private struct IncidentKey: Hashable {
        let kind: MessageSummary.Incident.Kind
        let client: Int
        let queue: Int?
        let connection: Int?
    }

    /// The maximum number of clients, of queues, of exchanges, of routing keys and of incidents.
    private static let limit = 20_000
    /// The one name under which all server-named queues and direct replies are counted.
    private static let anonymousQueue = "amq.gen-*"
    static let directReplyQueue = "amq.rabbitmq.reply-to"

    var queues: [MessageSummary.Queue] = []
    var routes: [MessageSummary.Route] = []
    private var clients: [String] = []
    private var clientIndexes: [String: Int] = [:]
    private var queueIndexes: [Address: Int] = [:]
    private var routeIndexes: [Address: Int] = [:]
    private var exchanges: [Address: Exchange] = [:]
    private var incidents: [IncidentKey: MessageSummary.Incident] = [:]
    private var isIncomplete = false

    func hasRoom(_ count: Int, _ limit: Int) -> Bool {
        if count >= limit { isIncomplete = true }
        return count < limit
    }

    // MARK: Names

    /// Whether a connection may keep its own name. Those that may not are counted under their library's.
    func admits(client name: String) -> Bool { clients.count < Self.limit || clientIndexes[name] != nil }

    func client(named name: String) -> Int {
        if let index = clientIndexes[name] { return index }
        guard hasRoom(clients.count, 2 * Self.limit) else { return 0 }
        clientIndexes[name] = clients.count
        clients.append(name)
        return clients.count - 1
    }

    private func storedName(ofQueue name: String, in vhost: String) -> String {
        if name.hasPrefix("amq.gen-") || name.hasPrefix(Self.directReplyQueue) { return Self.anonymousQueue }
        // So many queues are those of single requests or subscribers.
        return queues.count < Self.limit || queueIndexes[Address(vhost: vhost, key: name)] != nil
            ? name : Self.anonymousQueue
    }

    func queue(in vhost: String, name: String) -> Int? {
        let address = Address(vhost: vhost, key: storedName(ofQueue: name, in: vhost))
        if let index = queueIndexes[address] { return index }
        guard hasRoom(queues.count, 2 * Self.limit) else { return nil }
        var queue = MessageSummary.Queue(vhost: vhost, name: address.key)
        if address.key == Self.anonymousQueue {
            (queue.hasExisted, queue.isTemporary, queue.isExclusive, queue.takesReplies) = (true, true, true, true)
        }
        queueIndexes[address] = queues.count
        queues.append(queue)
        return queues.count - 1
    }

    /// Beyond the limit, an exchange's further keys share one route.
    func route(in vhost: String, exchange: String, key: String) -> Int? {
        var address = Address(vhost: vhost, exchange: exchange, key: key)
        if let index = routeIndexes[address] { return index }
        address.key = exchange.isEmpty ? storedName(ofQueue: key, in: vhost) : routes.count < Self.limit ? key : "…"
        if let index = routeIndexes[address] { return index }
        guard hasRoom(routes.count, 3 * Self.limit) else { return nil }
        let index = routes.count
        routeIndexes[address] = index
        routes.append(MessageSummary.Route(vhost: vhost, exchange: exchange, key: address.key))
        if exchange.isEmpty, let queue = queue(in: vhost, name: key) { connect(index, to: queue) }
        return index
    }

    private func connect(_ route: Int, to queue: Int) {
        routes[route].queues.insert(queue)
        queues[queue].routes.insert(route)
    }

    // MARK: Topology

    func declare(_ declare: QueueDeclare, as queue: Int) {
        queues[queue].hasExisted = true
        guard !declare.passive, queues[queue].name != Self.anonymousQueue else { return }
        queues[queue].isTemporary = declare.exclusive || declare.autoDelete
        queues[queue].isExclusive = declare.exclusive
        queues[queue].hasDeadLetterExchange = declare.arguments["x-dead-letter-exchange"] != nil
    }

    func declare(_ declare: ExchangeDeclare, in vhost: String) {
        if !declare.passive { update(exchange: declare.exchange, in: vhost) { $0.type = declare.type } }
    }

    func bind(_ queue: Int, to name: String) {
        update(exchange: name, in: queues[queue].vhost) { exchange in
            let isDirect = exchange.type == "direct" || name == "amq.direct"
            let isSubscriber = queues[queue].isTemporary && (queues[queue].isExclusive || !isDirect)
            queues[queue].isSubscriber = isSubscriber
            if isSubscriber { exchange.hasSubscriber = true } else { exchange.hasWorkQueue = true }
        }
    }

    /// A delivery shows where a route leads, also if the binding was made through HTTP or by an import.
    func noteDelivery(from queue: Int, by route: Int) {
        // The key of the default exchange names its queue. Dead letters and shovelled messages may keep an old one.
        guard !routes[route].exchange.isEmpty, !routes[route].queues.contains(queue) else { return }
        connect(route, to: queue)
        bind(queue, to: routes[route].exchange)
    }

    private func update(exchange name: String, in vhost: String, _ change: (inout Exchange) -> Void) {
        let address = Address(vhost: vhost, exchange: name)
        guard exchanges[address] != nil || hasRoom(exchanges.count, Self.limit) else { return }
        change(&exchanges[address, default: Exchange()])
    }

    static func isCeleryBroadcast(_ exchange: String) -> Bool {
        exchange == "celeryev" || exchange.hasSuffix(".pidbox")
    }

    func purpose(of index: Int) -> MessageSummary.Route.Purpose {
        let route = routes[index]
        guard !route.exchange.isEmpty else {
            return route.queues.contains { queues[$0].isTemporary && queues[$0].takesReplies } ? .reply : .job
        }
        let exchange = exchanges[Address(vhost: route.vhost, exchange: route.exchange)] ?? Exchange()
        let isBroadcast = exchange.hasSubscriber && !exchange.hasWorkQueue
        return isBroadcast || Self.isCeleryBroadcast(route.exchange) ? .broadcast : .job
    }

    // MARK: Incidents

    /// - Parameter count: negative if an earlier incident has turned out to be none.
    func add(
        _ kind: MessageSummary.Incident.Kind, by client: Int, in queue: Int?, on connection: Int? = nil, count: Int = 1,
        example: String, at now: Double
    ) {
        let key = IncidentKey(kind: kind, client: client, queue: queue, connection: connection)
        guard incidents[key] != nil || hasRoom(incidents.count, Self.limit) else { return }
        var incident =
            incidents[key]
            ?? .init(kind: kind, client: client, queue: queue, connection: connection, example: example, time: now)
        incident.count = kind == .vanished ? max(incident.count, count) : incident.count + count
        incidents[key] = incident.count > 0 ? incident : nil
    }

    /// Counts what a temporary queue has lost, when a client finds it without the consumers that it once had.
    func noteRedeclaration(of index: Int, holding count: Int, at now: Double) {
        let queue = queues[index]
        guard let client = queue.lastConsumer, queue.isTemporary, queue.wasSubscribed, !queue.isSubscriber,
            !queue.takesReplies
        else { return }
        let sent = queue.routes.reduce(0) { $0 + routes[$1].confirmed }
        let lost = sent - queue.acknowledged - queue.autoAcknowledged - queue.rejected - count
        add(.vanished, by: client, in: index, count: lost, example: "", at: now)
    }

    var summary: MessageSummary {
        var summary = MessageSummary()
        (summary.clients, summary.queues, summary.routes) = (clients, queues, routes)
        for (index, route) in routes.enumerated() {
            let type = exchanges[Address(vhost: route.vhost, exchange: route.exchange)]?.type ?? ""
            summary.routes[index].purpose = purpose(of: index)
            summary.routes[index].ignoresKey =
                type == "headers" || type.hasPrefix("x-") || ["amq.headers", "amq.match"].contains(route.exchange)
        }
        summary.incidents = incidents.values.sorted { $0.time < $1.time }
        summary.isIncomplete = isIncomplete
        return summary
    }
}
