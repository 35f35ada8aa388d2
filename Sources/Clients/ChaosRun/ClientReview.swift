import Bench
import ClientObserver
import LocalCluster
import ManagementFormat
import Primitives

/// Finds reconnection, publishing and consuming mistakes in the recorded connections of one client.
struct ClientReview: Sendable {
    /// A client that has not reconnected after this many seconds is assumed never to reconnect.
    private static let reconnectTimeout = 10.0
    /// The corresponding timeout for resubscribing, and for moving to another node.
    private static let stepTimeout = 5.0

    let history: ClientHistory
    private(set) var findings: [Finding] = []
    /// The questions that the run could not answer.
    private(set) var unanswered: [String] = []
    /// Those of the questions that concern the fate of its messages.
    let unverified: [String]
    private let run: RunEvidence
    private let hasSucceeded: Bool
    /// Whether the user's command exited with an error by itself, as it does after an unhandled error.
    private let hasFailed: Bool

    /// - Parameter messages: what the account says about this client.
    init(
        _ history: ClientHistory, _ messages: AccountReview.Share, in run: RunEvidence, outcome: RunReview.Outcome,
        ignoring ignored: [Finding.Kind]
    ) {
        self.history = history
        self.run = run
        hasSucceeded = outcome == .exited(0)
        hasFailed = outcome.hasExitedByItself && !hasSucceeded
        (findings, unanswered, unverified) = (
            messages.findings, messages.unverified + messages.remarks, messages.unverified
        )
        checkReconnection(explained: checkAddresses())
        checkResubscription()
        checkPublishing(lost: messages.unsent)
        checkConsuming(lost: messages.undelivered)
        checkHeartbeat()
        if findings.contains(where: { [.noConfirms, .notResent].contains($0.kind) }) {
            unanswered.append("How many more it lost: what fails inside its library, or with a node, may not be seen.")
        }
        if findings.contains(where: { $0.kind == .automaticAcknowledgement }) {
            unanswered.append("How many more it lost: it may drop what it has received when its connection fails.")
        }
        findings.removeAll { ignored.contains($0.kind) }
        if history.connections[0].activity.name == nil, history.recoveries.contains(where: { $0.hit.count > 1 }),
            !unanswered.contains(where: { $0.hasSuffix(Self.advice) })
        {
            unanswered.append("Which of its connections belong to one program. " + Self.advice)
        }
    }

    var library: ClientLibrary? { ClientLibrary(product: history.connections[0].activity.library) }

    private var recoveriesFromLoss: [ClientHistory.Recovery] { history.recoveries.filter { !$0.lost.isEmpty } }

    private func timeText(_ time: Double) -> String { "\((time - run.began).fixed(1)) s" }

    private mutating func addFinding(_ kind: Finding.Kind, causedHarm: Bool = true, _ evidence: String) {
        findings.append(Finding(kind: kind, causedHarm: causedHarm, evidence: evidence))
    }

    // MARK: Connections

    /// - Returns: whether the client knows only one node, and that node was still down at the end.
    private mutating func checkAddresses() -> Bool {
        guard history.nodes.count == 1, let node = history.nodes.first else { return false }
        let connections = history.connections
        for outage in run.outages where outage.node == node {
            let end = outage.ended ?? run.ended
            let next = connections.firstIndex(openedAfter: outage.began)
            let connectsOften = [1.0, 2, 3].allSatisfy {
                connections.firstIndex(openedAfter: outage.began - $0)
                    < connections.firstIndex(openedAfter: outage.began - $0 + 1)
            }
            let wasCutOff = recoveriesFromLoss.contains {
                !$0.wasIdle && (outage.began - 0.5...max(end, outage.began)).contains($0.time)
            }
            guard wasCutOff || connectsOften else { continue }
            let downNodes = Set(
                run.outages.filter { $0.began < end && $0.ended ?? .infinity > outage.began }.map(\.node))
            guard run.nodes - downNodes.count >= majority(of: run.nodes) else { continue }
            // Do not mistake a client that is slow to reconnect for one that waits for its only node.
            let reconnectDelay =
                connectsOften ? 0 : recoveriesFromLoss.compactMap(\.secondsUntilReconnect).min() ?? .infinity
            let isOverdue = end - outage.began >= max(Self.stepTimeout, reconnectDelay + 2)
            let circumstance =
                "used only node \(node), and connected to no other in the \((end - outage.began).withUnit) for which "
                + "that was down from \(timeText(outage.began))"
            if next < connections.count {
                guard isOverdue, wasCutOff || connections[next].opened < end + 2 else { continue }
                addFinding(.singleAddress, "It \(circumstance). It came back only after the node did.")
                return false
            } else if outage.ended == nil
                && (isOverdue && wasCutOff || hasFailed && end - outage.began >= reconnectDelay)
            {
                addFinding(.singleAddress, "It had reconnected before, but \(circumstance). Then the run ended.")
                return true
            }
        }
        unanswered.append("Whether it can use another node than node \(node).")
        return false
    }

    private mutating func checkReconnection(explained: Bool) {
        guard let last = recoveriesFromLoss.last else {
            return unanswered.append("Whether it reconnects: no fault ended a connection that it still needed.")
        }
        let loss = "its connection at \(timeText(last.time)) (\(last.fault.kind))"
        guard last.successor == nil else { return checkAllReconnected() }
        guard !explained else { return }
        let wait = run.ended - last.time
        let unconfirmed = last.lost.sum(\.activity.unconfirmed)
        let unconfirmedRemark = unconfirmed > 0 ? " It left \(unconfirmed.counted("message")) unconfirmed." : ""
        let hasReconnected = recoveriesFromLoss.contains { $0.successor != nil }
        let hasOtherConnection = history.connections.contains {
            $0.end?.time ?? .infinity > last.time + 1 && $0.activity.lastMessage ?? 0 > last.time + 1
        }
        if last.wasIdle && !hasFailed {
            unanswered.append("Whether it reconnects: it was idle when it lost \(loss), and may have needed no other.")
        } else if hasSucceeded && last.hadNoUnconfirmedOrConsumer {
            unanswered.append("Whether it reconnects: all its messages were confirmed when it lost \(loss).")
        } else if hasOtherConnection {
            unanswered.append("Whether it reconnects: it lost \(loss), but went on with another. " + Self.advice)
        } else if wait >= Self.reconnectTimeout {
            addFinding(
                .noReconnection, causedHarm: !last.wasIdle,
                "It did not reconnect within \(wait.withUnit) of losing \(loss).\(unconfirmedRemark)")
        } else if !hasReconnected && (hasFailed || unconfirmed > 0 && wait >= 2) {
            let end = "the command \(hasFailed ? "failed" : "ended") \(wait.withUnit) later"
            addFinding(
                .noReconnection, causedHarm: !last.wasIdle,
                "It lost \(loss), and had not reconnected when \(end).\(unconfirmedRemark)")
        } else if !hasReconnected {
            unanswered.append(
                "Whether it reconnects: the run ended \(wait.withUnit) after it lost \(loss).\(unconfirmedRemark)")
        }
    }

    private static let advice = "Give each connection its own connection_name to have it reviewed by itself."

    private mutating func checkAllReconnected() {
        for (loss, next) in zip(recoveriesFromLoss, recoveriesFromLoss.dropFirst().map(\.time) + [run.ended])
        where run.ended - loss.time >= Self.reconnectTimeout {
            let opened =
                history.connections.firstIndex(openedAfter: next)
                - history.connections.firstIndex(openedAfter: loss.time)
            guard opened < loss.lost.count,
                recoveriesFromLoss.allSatisfy({ $0.time <= loss.time || $0.lost.count < loss.lost.count })
            else { continue }
            return unanswered.append(
                "Whether all its parts reconnect: it lost \(loss.lost.count) connections at \(timeText(loss.time)), "
                    + "and opened \(opened) before its next loss or the end. " + Self.advice)
        }
    }

    private mutating func checkHeartbeat() {
        // Celery can send heartbeats only on the connection through which a worker gets its tasks.
        let isCelery = history.connections.contains(where: \.activity.isCelery)
        let count = history.connections.count { $0.activity.heartbeat == 0 && (!isCelery || $0.consumes) }
        if count > 0 {
            let fraction = "\(count.withCommas) of \(history.connections.count.counted("connection"))"
            addFinding(.noHeartbeat, causedHarm: false, "It had no heartbeat on \(fraction).")
        } else if history.connections.allSatisfy({ $0.activity.heartbeat == nil }) {
            unanswered.append("Its name and its heartbeat: its connections ended before the nodes were asked.")
        }
        if let silent = history.connections.first(where: { $0.activity.silence != nil }) {
            addFinding(
                .missedHeartbeats,
                "It held jobs from \(quoted(Array(silent.activity.subscriptions.keys))), and sent nothing for "
                    + "\((silent.activity.silence ?? 0).withUnit) before it lost its connection at "
                    + "\(timeText(silent.end?.time ?? 0)), with a heartbeat of \(silent.activity.heartbeat ?? 0) s.")
        }
    }

    // MARK: Messages

    private func quoted(_ objects: [String], empty: String = "a temporary queue") -> String {
        let names = Set(objects).sorted().map { $0.isEmpty ? empty : "'\($0)'" }
        return (names.prefix(5) + (names.count > 5 ? ["\(names.count - 5) more"] : [])).listed()
    }

    private mutating func checkResubscription() {
        let lastStarts = Dictionary(
            history.connections.flatMap { $0.activity.subscriptions.map { ($0.key, $0.value.lastStarted) } },
            uniquingKeysWith: max)
        let lastSeen = history.connections.map { $0.end?.time ?? run.ended }.max() ?? run.ended
        for loss in recoveriesFromLoss {
            let missing = loss.lost.flatMap(\.activity.subscriptions)
                .filter { $0.value.active > 0 && lastStarts[$0.key, default: 0] < loss.time }.map(\.key)
            guard !missing.isEmpty, let successor = loss.successor else { continue }
            // Avoid a false finding: the next test of a suite may have the same name, but other queues.
            let previousQueues = Set(loss.lost.flatMap(\.activity.subscriptions.keys))
            guard successor.activity.subscriptions.keys.allSatisfy(previousQueues.contains) else {
                return unanswered.append(
                    "Whether it subscribes to \(quoted(missing)) again: it went on with other queues. " + Self.advice)
            }
            let wait = lastSeen - successor.opened
            guard wait >= Self.stepTimeout else {
                return unanswered.append(
                    "Whether it subscribes to \(quoted(missing)) again: "
                        + "it was last seen \(wait.withUnit) after it reconnected."
                )
            }
            return addFinding(
                .noResubscription,
                "It reconnected at \(timeText(successor.opened)), but did not subscribe to \(quoted(missing)) again "
                    + "in the following \(wait.withUnit).")
        }
    }

    private mutating func addFinding(_ kind: Finding.Kind, lost: AccountReview.Loss?, _ evidence: String) {
        findings.append(
            Finding(
                kind: kind, causedHarm: lost != nil, evidence: evidence, messages: lost?.count, queue: lost?.queue,
                example: lost?.example))
    }

    private mutating func checkPublishing(lost: AccountReview.Loss?) {
        guard case let count = history.total(\.publishedWithoutConfirms), count > 0 else { return }
        let lossRemark = lost.map {
            " At least \($0.count.withCommas) of them never reached \($0.queue.map { "'\($0)'" } ?? "a node")."
        }
        addFinding(
            .noConfirms, lost: lost, "It published \(count.counted("message")) without confirms.\(lossRemark ?? "")")
    }

    private mutating func checkConsuming(lost: AccountReview.Loss?) {
        if history.connections.contains(where: { !$0.activity.isDecoded }) {
            unanswered.append("How it publishes and consumes: that is reviewed only for AMQP 0-9-1 over plain TCP.")
        }
        // Skip temporary queues: they are deleted with their consumer, whatever it has acknowledged.
        let subscriptions = history.connections.flatMap(\.activity.subscriptions)
            .filter { $0.key != ClientActivity.temporaryQueues }
        let autoAckQueues = subscriptions.filter(\.value.isAutoAck).map(\.key)
        let autoAckedCount = history.total(\.autoAcknowledged)
        if !autoAckQueues.isEmpty || autoAckedCount > 0 || lost != nil {
            let source = autoAckQueues.isEmpty ? "by basic.get" : "from \(quoted(autoAckQueues))"
            let lossRemark = lost.map {
                " At least \($0.count.withCommas) more left '\($0.queue ?? "")' and never reached it."
            }
            addFinding(
                .automaticAcknowledgement, lost: lost,
                "It took \(autoAckedCount.counted("message")) \(source) with automatic "
                    + "acknowledgement.\(lossRemark ?? "")"
            )
        }
        let queuesWithoutPrefetch = subscriptions.filter(\.value.lacksPrefetch).map(\.key)
        if !queuesWithoutPrefetch.isEmpty {
            let maxUnacknowledged = history.connections.map(\.activity.mostUnacknowledged).max() ?? 0
            addFinding(
                .noPrefetch, causedHarm: false,
                "It consumed from \(quoted(queuesWithoutPrefetch)) without a prefetch count, and held up to "
                    + "\(maxUnacknowledged.counted("unacknowledged message")).")
        }
        guard history.total(\.mostUnacknowledged) > 0 else { return }
        let redeliveries = history.total(\.redelivered)
        unanswered.append(
            "Whether its handler is idempotent: it got "
                + (redeliveries == 0
                    ? "no redelivery, so this run did not test that."
                    : redeliveries.counted("redelivery", plural: "redeliveries")
                        + ", whose effect only your test can check."))
    }
}
