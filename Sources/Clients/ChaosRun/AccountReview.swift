import Bench
import ClientObserver
import LocalCluster
import ManagementFormat
import Primitives

/// Derives findings from the account: every job must be stored, and then be acknowledged or kept in a queue.
struct AccountReview {
    typealias Incident = MessageSummary.Incident

    /// Messages that a fault has dropped, because the client did without confirms or acknowledgements.
    struct Loss {
        let queue: String?
        let example: String
        var count = 0
    }

    /// What the account says about one client.
    struct Share {
        var findings: [Finding] = []
        /// What the account cannot tell.
        var unverified: [String] = []
        /// What only the program can know, in every run.
        var remarks: [String] = []
        var unsent: Loss?
        var undelivered: Loss?
    }

    /// The seconds after which a client is no longer expected to resend a message, or to get a reply.
    private static let gracePeriod = 10.0

    /// By the index of the client's history; under nil if no client is known to be at fault.
    private(set) var shares: [Int?: Share] = [:]

    private let run: RunEvidence
    private let account: RunAccount
    private let histories: [ClientHistory]
    /// The history of each client of the `MessageSummary`.
    private let historyOfClient: [Int?]
    private let incidentsByQueue: [Int?: [Incident]]

    /// - Parameter hasExited: whether the user's command exited by itself, so that no further resend could come.
    init(_ account: RunAccount, of run: RunEvidence, histories: [ClientHistory], hasExited: Bool) {
        (self.run, self.account, self.histories) = (run, account, histories)
        let names = histories.enumerated().flatMap { index, history in history.connections.map { ($0.name, index) } }
        let historyOfName = Dictionary(names) { first, _ in first }
        historyOfClient = run.messages.clients.map { historyOfName[$0] }
        incidentsByQueue = Dictionary(grouping: run.messages.incidents, by: \.queue)
        checkMissingPublishes(hasExited: hasExited)
        checkUnroutable()
        let progress = ProgressReview(run)
        for (index, queue) in account.queues.enumerated() where queue.reading?.isStream != true {
            checkLosses(of: queue, index)
            checkProgress(of: queue, index, by: progress)
        }
        for incident in run.messages.incidents { check(incident) }
    }

    private func title(_ queue: Int?) -> String? { queue.map { account.queues[$0].name.title } }

    private func incident(_ kind: Incident.Kind, in queue: Int) -> Incident? {
        incidentsByQueue[queue]?.first { $0.kind == kind }
    }

    private mutating func add(
        _ kind: Finding.Kind, by client: Int?, in queue: Int?, count: Int?, example: String?, _ evidence: String
    ) {
        shares[client.flatMap { historyOfClient[$0] }, default: Share()].findings.append(
            Finding(
                kind: kind, causedHarm: true, evidence: evidence, messages: count, queue: title(queue), example: example
            ))
    }

    private mutating func add(_ kind: Finding.Kind, _ incident: Incident, count: Int? = nil, _ evidence: String) {
        add(
            kind, by: incident.client, in: incident.queue, count: count ?? incident.count, example: incident.example,
            evidence)
    }

    // MARK: What was published

    private func destination(of route: MessageSummary.Route) -> String {
        if route.exchange.isEmpty { return "the queue '\(route.key)'" }
        return "the exchange '\(route.exchange)' with the key '\(route.key)'"
    }

    /// Whether every message in the route's queues was delivered, so that one that was stored would have been seen.
    private func isDrained(_ route: MessageSummary.Route) -> Bool {
        !route.queues.isEmpty && run.unobservedProtocols.isEmpty
            && route.queues.map { account.queues[$0] }.allSatisfy { queue in
                let unseen: [QueueAccount.Fate] = [.left, .expired, .dropped, .purged, .deleted, .unknown]
                return queue.left != nil && unseen.allSatisfy { queue[$0] == 0 }
                    && queue.reading?.ended("expired", "maxlen") == 0
            }
    }

    private mutating func checkMissingPublishes(hasExited: Bool) {
        let byClient = Dictionary(grouping: run.messages.missing) { historyOfClient[$0.client] }
        for case (let index?, let allMissing) in byClient {
            let answeredCount = allMissing.filter(\.isAnswered).sum(\.count)
            var (unrecognizable, unchecked, recent) = (0, 0, 0)
            var lost: [MessageSummary.Missing] = []
            for missing in allMissing {
                let route = run.messages.routes[missing.route]
                let keptPublishing = histories[index].connections.reversed().contains {
                    $0.id >= missing.connection && $0.activity.lastPublish ?? 0 > missing.time
                }
                // A program that is ended while it publishes always has a last message in flight.
                guard keptPublishing || missing.isByFault || missing.isAnswered && answeredCount > 1 else { continue }
                if missing.reason == .refused,
                    route.queues.contains(where: { account.queues[$0].reading?.deadLettersRefusals == true })
                {
                    continue
                }
                let isOld = run.ended - missing.time >= Self.gracePeriod
                if missing.reason == .unrecognizable || run.messages.isIncomplete {
                    unrecognizable += missing.count
                } else if keptPublishing || missing.isAnswered ? !hasExited && !isOld : !hasExited || !isOld {
                    recent += missing.count
                } else if missing.reason == .unanswered && !isDrained(route) {
                    unchecked += missing.count
                } else {
                    lost.append(missing)
                }
            }
            report(lost.filter { $0.reason != .returned }, as: .notResent)
            report(lost.filter { $0.reason == .returned }, as: .unroutable)
            let reasons = [
                (
                    unrecognizable,
                    "their bodies do not tell a resend from another message. Give each a message_id that a resend keeps"
                ),
                (unchecked, "they were not sent again, and a queue that may have stored them was not drained"),
                (recent, "they had not been sent again when the run ended"),
            ]
            for (count, reason) in reasons where count > 0 {
                shares[index, default: Share()].unverified.append(
                    "Whether it lost \(count.counted("unconfirmed message")): \(reason).")
            }
        }
    }

    private mutating func report(_ lost: [MessageSummary.Missing], as kind: Finding.Kind) {
        guard let first = lost.first else { return }
        let (count, route) = (lost.sum(\.count), run.messages.routes[first.route])
        let causes: [MessageSummary.Missing.Reason: String] = [
            .returned: "returned, because they matched no queue", .refused: "refused with basic.nack",
            .uncommitted: "left in an open transaction",
        ]
        let cause = Set(lost.map { causes[$0.reason] ?? "not confirmed, not stored by any queue" }).sorted().listed(
            "or")
        add(
            kind, by: first.client, in: route.queues.min(), count: count, example: first.example,
            "It lost at least \(count.counted("message")), beginning at \((first.time - run.began).fixed(1)) s with "
                + "one for \(destination(of: route)): \(cause), and never sent again.")
    }

    private mutating func checkUnroutable() {
        for dropped in account.unroutable {
            let route = dropped.routes[0]
            add(
                .unroutable, by: dropped.client, in: route.queues.min(), count: dropped.count,
                example: route.firstDeliveries == 0 ? route.example : nil,
                "The nodes dropped at least \(dropped.count.withCommas) of its messages, which matched no queue. It "
                    + "published to \(destination(of: route))\(dropped.routes.count > 1 ? ", among others" : "").")
        }
        guard case let count = account.untracedUnroutable, count > 0 else { return }
        let source = account.queues.firstIndex { $0[.deadLettered] > 0 }
        add(
            .unroutable, by: nil, in: source, count: count, example: nil,
            "The nodes dropped \(count.counted("message")) that matched no queue: "
                + (title(source).map { "dead letters, such as those of '\($0)', or " } ?? "")
                + "messages from channels that were open only briefly.")
    }

    // MARK: What was stored

    private mutating func checkLosses(of queue: QueueAccount, _ index: Int) {
        let name = queue.name.title
        if case let count = queue[.unknown], count > 0 {
            let reason =
                queue.left == nil
                ? "the queue could not be counted at the end"
                : !run.unobservedProtocols.isEmpty
                    ? "clients of other protocols may have taken them"
                    : queue[.autoAcknowledged] > 0
                        ? "with auto_ack, they may have been lost on their way to a client"
                        : "nothing that the relay or the nodes' counters have seen explains it"
            shares[nil, default: Share()].unverified.append(
                "What became of \(count.counted("message")) in '\(name)': \(reason).")
        }
        if let vanished = incident(.vanished, in: index), case let count = min(vanished.count, queue[.deleted]),
            count > 0
        {
            add(
                .deleted, vanished, count: count,
                "It declares '\(name)' as exclusive or auto-delete, and lost \(count.counted("job")) with it when its "
                    + "consumer had gone.")
        }
        // The messages of a subscriber or a caller are meant to go when nobody waits for them any more.
        guard let observed = queue.observed, !queue.isTemporary || !observed.isSubscriber && !observed.takesReplies
        else { return }
        for rejected in incidentsByQueue[index] ?? [] where rejected.kind == .rejected && queue[.discarded] > 0 {
            add(
                .discarded, rejected,
                "It rejected \(rejected.count.counted("job")) from '\(name)' without requeueing, and the queue has "
                    + "no dead letter exchange.")
        }
        // A test may clean up. A program that does so whenever it reconnects loses its own jobs.
        let removals = (incidentsByQueue[index] ?? []).filter { removal in
            removal.kind == .removed && !queue.isTemporary && observed.lastProgress ?? 0 > removal.time
                && historyOfClient[removal.client].map { histories[$0] }?.recoveries.contains {
                    !$0.lost.isEmpty && $0.successor?.id == removal.connection
                } == true
        }
        if let first = removals.first, case let count = removals.sum(\.count) {
            add(
                .deleted, first, count: count,
                "It purged or deleted '\(name)' when it reconnected, first at \((first.time - run.began).fixed(1)) "
                    + "s. That removed \(count.counted("message")), some of which it may have had before.")
        }
        let publisher = run.messages.routes.lazy.filter { $0.queues.contains(index) }.compactMap {
            $0.accepted.keys.min()
        }
        let causes = [(queue[.expired], "expired"), (queue[.dropped], "exceeded a limit")].filter { $0.0 > 0 }
        if !causes.isEmpty && !observed.takesRequests && !observed.takesReplies {
            add(
                .dropped, by: observed.lastConsumer ?? publisher.first, in: index, count: causes.sum(\.0), example: nil,
                "The queue '\(name)' has no dead letter exchange, and dropped at least "
                    + causes.map { "\($0.counted("job")) that \($1)" }.listed() + ".")
        }
        if case let count = queue[.parked], count > 0 {
            let failing = incident(.requeued, in: index)
            add(
                .parked, by: failing?.client ?? observed.lastConsumer ?? publisher.first, in: index, count: count,
                example: failing?.example,
                "The queue '\(name)' has parked \(count.counted("job")) "
                    + (queue.hasDeadLetterExchange
                        ? "that its dead letter exchange could not pass on." : "that exceeded its delivery limit."))
        }
    }

    private mutating func checkProgress(of queue: QueueAccount, _ index: Int, by progress: ProgressReview) {
        let name = queue.name.title
        let endsByLimit = queue.hasDeadLetterExchange || queue[.parked] + queue[.dropped] > 0
        let requeued =
            queue.unfinished == 0 || queue.reading?.hasDeliveryLimit == true && endsByLimit
            ? nil : incident(.requeued, in: index)
        // A worker that has no other jobs may be running a recurring one.
        let republished = incident(.republished, in: index)
        let hasOtherJobs = queue.observed?.hasSeveralBodies == true
        let circling = (incident(.circling, in: index) ?? (hasOtherJobs ? republished : nil)).flatMap { incident in
            account.rows.contains { $0.unfinished > 0 } ? incident : nil
        }
        if let republished, !hasOtherJobs {
            shares[historyOfClient[republished.client], default: Share()].unverified.append(
                "Whether the job that it keeps publishing again to '\(name)' is meant to recur.")
        }
        if let endless = requeued ?? circling {
            return add(
                .endlessRedelivery, endless,
                "It has failed \(endless.count.counted("job")) from '\(name)' ten times or more, and nothing ends that."
                    + (requeued == nil ? " They come back as new messages, so the worker must count the rounds." : "")
            )
        }
        let unsettled = incident(.unsettled, in: index)
        switch progress.stall(of: queue, holdsJobs: unsettled != nil) {
        case .stalled(let seconds):
            let held = min(unsettled?.count ?? 0, queue.unfinished)
            let isOnlyHeld = unsettled != nil && (queue.observed?.lastProgress == nil || held == queue.unfinished)
            add(
                isOnlyHeld ? .neverAcknowledged : .stalled, by: unsettled?.client ?? queue.observed?.lastConsumer,
                in: index, count: queue.unfinished, example: unsettled?.example,
                "It finished no job from '\(name)' in the last \(seconds.withUnit), "
                    + (held > 0
                        ? "and never settled \(held.withCommas) that it had received" : "although it had taken from it")
                    + ". That left \(queue.unfinished.counted("message")) in the queue."
                    + (held > 0 ? " If one job takes that long, let the test run until it is done." : ""))
            return
        case .undecided(let seconds):
            shares[nil, default: Share()].unverified.append(
                "Whether '\(name)' was stalled: it had jobs, and none was finished in the last \(seconds.withUnit).")
        case nil: break
        }
        guard let skipped = incident(.skipped, in: index), case let count = min(skipped.count, queue.unfinished),
            count > 0
        else { return }
        add(
            .neverAcknowledged, skipped, count: count,
            "It never settled \(count.counted("job")) from '\(name)', the oldest for "
                + "\((run.ended - skipped.time).withUnit), "
                + "while it went on with later ones.")
    }

    // MARK: What the clients did

    private mutating func check(_ incident: Incident) {
        guard let index = historyOfClient[incident.client] else { return }
        let history = histories[index]
        let queue = incident.queue.map { account.queues[$0] }
        let name = queue.map { "'\($0.name.title)'" } ?? "a queue"
        switch incident.kind {
        case .unsent, .undelivered:
            guard incident.kind == .unsent || queue?.isTemporary == false else { break }
            let part = incident.kind == .unsent ? \Share.unsent : \Share.undelivered
            var loss = shares[index]?[keyPath: part] ?? Loss(queue: queue?.name.title, example: incident.example)
            loss.count += incident.count
            shares[index, default: Share()][keyPath: part] = loss
        case .repeated where incident.count >= 3 && queue?.reading?.isStream != true:
            add(
                .repeated, incident,
                "It caused \(incident.count.counted("redelivery", plural: "redeliveries")) from \(name) without a "
                    + "fault, by not settling jobs that it had begun.")
        case .unanswered, .awaited:
            guard !history.connections.contains(where: \.activity.isCelery) else { break }
            let wait = (history.connections.map { $0.end?.time ?? run.ended }.max() ?? 0) - incident.time
            let requests = "\(incident.count.counted("request")) to \(name)"
            guard incident.kind == .awaited, wait >= Self.gracePeriod, queue?.left ?? 0 == 0 else {
                // One request is in flight whenever a caller is ended.
                guard incident.kind == .unanswered || incident.count > 1 else { break }
                return shares[index, default: Share()].unverified.append(
                    "What it did about \(requests) that got no reply: it was not seen to send the same again.")
            }
            add(
                .noReply, incident,
                "It got no reply to \(requests), and sent no further one in the \(wait.withUnit) after the last.")
        case .renumbered where incident.count >= 3:
            add(
                .reusedPublishingID, incident,
                "It sent \(incident.count.counted("new message")) to \(name) with the x-publishing-id of an earlier "
                    + "one."
            )
        // A queue that has a name of its own, and that others may use, is meant to outlast its connection.
        case .unsubscribed where queue?.observed?.isExclusive == false:
            guard let queue, case let missed = queue.confirmed - queue.stored, missed > 0 else { break }
            add(
                .deleted, incident, count: missed,
                "It acknowledges jobs from the auto-delete queue \(name), which it lost "
                    + "\(incident.count.counted("time")). It missed up to \(missed.counted("message")).")
        case .unsubscribed:
            shares[index, default: Share()].unverified.append(
                "Whether it may miss messages: it acknowledges those of a temporary queue, which it lost "
                    + "\(incident.count.counted("time")). A subscriber that needs every message needs a durable queue.")
        case .acknowledgedTogether:
            shares[index, default: Share()].remarks.append(
                "Whether it had finished the \(incident.count.counted("job")) from \(name) that it acknowledged "
                    + "along with later ones. With concurrent handlers, 'multiple' loses jobs.")
        case .error:
            add(
                .clientError, by: incident.client, in: incident.queue, count: nil, example: nil,
                "It caused \(incident.count.counted("error")) that closed its channel or connection"
                    + "\(queue == nil ? "" : " to \(name)"), the first at \((incident.time - run.began).fixed(1)) s: "
                    + "\(incident.example).")
        default: break
        }
    }
}
