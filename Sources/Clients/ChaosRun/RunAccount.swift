import Bench
import ClientObserver
import ManagementFormat
import Primitives

/// The fates of all messages of a run: of what the program published, and of what the queues stored.
struct RunAccount: Sendable {
    /// The jobs of one client that matched no queue.
    struct Unroutable: Sendable {
        let client: Int
        let count: Int
        /// The likeliest first.
        let routes: [MessageSummary.Route]
    }

    /// By their indexes in the `MessageSummary`, followed by those that no client has named.
    let queues: [QueueAccount]
    /// The queues that have had a message, the busiest first, and then all temporary ones as one.
    let rows: [QueueAccount]
    /// The fates of the publishes, by their names in the JSON report.
    let publishes: [(fate: String, count: Int)]
    let unroutable: [Unroutable]
    /// The messages that matched no queue, and that cannot be traced to a client.
    let untracedUnroutable: Int

    func total(_ fate: QueueAccount.Fate) -> Int { rows.sum { $0.reading?.isStream == true ? 0 : $0[fate] } }

    init(_ run: RunEvidence) {
        let messages = run.messages
        let names = messages.queues.map { QueueName(vhost: $0.vhost, name: $0.name) }
        func neverExisted(_ queue: Int) -> Bool {
            !messages.queues[queue].hasExisted && run.queues[names[queue]] == nil
        }
        let routes = messages.routes.filter { $0.published > 0 }
        let (traced, harmless) = Self.trace(run, routes: routes) { $0.queues.contains(where: neverExisted) }
        unroutable = traced
        untracedUnroutable = traced.isEmpty ? max(0, run.unroutableTotal - harmless) : 0

        let jobsDropped = traced.sum(\.count) + untracedUnroutable
        let withoutQueue = routes.filter { $0.purpose == .job && $0.queues.allSatisfy(neverExisted) }
        var unclaimed = max(0, jobsDropped - withoutQueue.sum(\.acceptedCount))
        var routesByQueue = [[MessageSummary.Route]](repeating: [], count: names.count)
        for route in routes {
            for queue in route.queues where !neverExisted(queue) { routesByQueue[queue].append(route) }
        }
        let unnamed = Set(run.queues.keys).subtracting(names).sorted { $0.title < $1.title }
        var droppedReplies = max(0, run.unroutableTotal - jobsDropped)
        queues = (names + unnamed).enumerated().map { index, name in
            let (observed, routes) = index < names.count ? (messages.queues[index], routesByQueue[index]) : (nil, [])
            let takesJobs = routes.contains { $0.purpose == .job }
            var dropped = takesJobs ? unclaimed : droppedReplies
            defer { if takesJobs { unclaimed = dropped } else { droppedReplies = dropped } }
            return QueueAccount(
                name, observed: observed, reading: run.queues[name], routes: routes, unroutable: &dropped,
                isCounted: run.areQueuesCounted)
        }
        let used = queues.filter { $0.stored + $0.delivered + ($0.published ?? 0) > 0 }
        let temporary = used.filter(\.isTemporary)
        rows =
            used.filter { !$0.isTemporary }.sorted { ($1.stored, $0.name.title) < ($0.stored, $1.name.title) }
            + (temporary.isEmpty ? [] : [QueueAccount(summing: temporary)])

        let (confirmed, refused, returned) = (routes.sum(\.confirmed), routes.sum(\.refused), routes.sum(\.returned))
        let unanswered = max(0, routes.sum(\.published) - confirmed - refused - returned)
        // The nodes confirm what they drop. Their counter also has the dead letters that match no queue.
        let deadLetters = min(untracedUnroutable, queues.sum { $0[.deadLettered] })
        let dropped = min(max(run.unroutableTotal, jobsDropped) - deadLetters, confirmed + unanswered)
        // Without confirms, only a delivery shows that a message was stored.
        let withoutConfirms = routes.filter { $0.confirmed == 0 }
        let delivered = min(unanswered, withoutConfirms.sum { min($0.acceptedCount, $0.firstDeliveries) })
        let undelivered = min(unanswered, withoutConfirms.sum(\.acceptedCount)) - delivered
        let droppedWithoutConfirms = max(dropped - confirmed - delivered, min(dropped, undelivered))
        publishes = [
            ("stored", confirmed + delivered - (dropped - droppedWithoutConfirms)), ("refused", refused),
            ("returned", returned), ("unroutable", dropped),
            ("unanswered", unanswered - delivered - droppedWithoutConfirms),
        ]
    }

    /// Assigns the nodes' counts of unroutable messages to the clients.
    ///
    /// - Returns: also how many broadcasts and replies may be among them.
    private static func trace(
        _ run: RunEvidence, routes: [MessageSummary.Route], namesNoQueue: (MessageSummary.Route) -> Bool
    ) -> ([Unroutable], harmless: Int) {
        guard run.unroutableTotal > 0 else { return ([], 0) }
        let counted = Dictionary(run.unroutable.values.map { ($0.client, $0.count) }, uniquingKeysWith: +)
        var routesByClient: [Int: [(route: MessageSummary.Route, undelivered: Int)]] = [:]
        for route in routes {
            // Each subscriber gets its own copy of a broadcast, so its deliveries do not show how many were dropped.
            let undelivered = route.acceptedCount - (route.purpose == .broadcast ? 0 : route.firstDeliveries)
            for (client, count) in route.accepted {
                routesByClient[client, default: []].append((route, max(0, min(count, undelivered))))
            }
        }
        var allHarmless = 0
        let traced = routesByClient.sorted { $0.key < $1.key }.compactMap { client, routes -> Unroutable? in
            let jobs = routes.filter { $0.route.purpose == .job }.sorted {
                (namesNoQueue($0.route) || $0.route.queues.isEmpty ? 1 : 0, $0.undelivered)
                    > (namesNoQueue($1.route) || $1.route.queues.isEmpty ? 1 : 0, $1.undelivered)
            }
            let harmless = routes.sum(\.undelivered) - jobs.sum(\.undelivered)
            allHarmless += harmless
            let certain = jobs.filter { namesNoQueue($0.route) }.sum(\.undelivered)
            let count = max(certain, counted[run.messages.clients[client], default: 0] - harmless)
            return count > 0 && !jobs.isEmpty
                ? Unroutable(client: client, count: count, routes: jobs.map(\.route)) : nil
        }
        return (traced, allHarmless)
    }

    var published: Int { publishes.sum(\.count) }

    /// The two sums, for the terminal and the page.
    var equations: MessageAccount {
        var account = MessageAccount()
        let answers = publishes.map { fate, count in
            MessageAccount.Line(fate == "unanswered" ? "unanswered (stored or not)" : fate, UInt64(count))
        }
        account.add("Published", UInt64(published), answers)
        let fates = QueueAccount.Fate.allCases.map { fate in
            MessageAccount.Line(fate.label, UInt64(rows.sum { $0[fate] }))
        }
        account.add("In queues", UInt64(rows.sum(\.stored)), fates.filter { $0.count > 0 })
        return account
    }

    /// A row for each queue, with a column for each fate that occurs.
    func table(limit: Int) -> [[String]] {
        let fates = QueueAccount.Fate.allCases.filter { [.acknowledged, .left].contains($0) || total($0) > 0 }
        let header =
            ["queue", "published", "stored", "delivered"]
            + fates.map { $0 == .autoAcknowledged ? "auto_ack" : $0.rawValue }
        let cells = rows.prefix(limit).map { row in
            let counts = [row.published, row.stored, row.delivered] + fates.map { $0 == .left ? row.left : row[$0] }
            return [row.name.title] + counts.map { $0?.withCommas ?? "-" }
        }
        return [header] + cells + (rows.count > limit ? [["\(rows.count - limit) more"]] : [])
    }
}
