import Bench
import ClientObserver
import LocalCluster
import ManagementFormat
import Primitives

/// Checks what happened to one client's messages. Only a provably lost or stranded message results in a finding.
struct MessageReview {
    /// The seconds after which a client is no longer expected to resend, or to finish a job.
    private static let gracePeriod = 10.0

    private let history: ClientHistory
    private let run: RunEvidence
    /// Whether the user's command exited by itself, so that no further resend could come.
    private let hasExited: Bool
    private(set) var findings: [Finding] = []
    private(set) var unverified: [String] = []
    private(set) var notes: [String] = []

    init(_ history: ClientHistory, in run: RunEvidence, hasExited: Bool) {
        self.history = history
        self.run = run
        self.hasExited = hasExited
        checkPublishes()
        checkDeliveries()
        let temporary = Set(history.connections.flatMap(\.activity.temporaryWorkQueues))
        if !temporary.isEmpty {
            notes.append(
                "It acknowledges messages from \(temporary.sorted().prefix(5).map { "'\($0)'" }.listed()) as if from a "
                    + "work queue. An exclusive or auto-delete queue vanishes with its consumer, messages included; "
                    + "declare a work queue as durable, and as neither of those.")
        }
    }

    private func left(in name: String, vhost: String) -> Int? {
        run.queues?.first { $0.name == name && $0.vhost == vhost }?.left
    }

    /// Whether these queues were fully consumed, so that any message stored in them would have been seen.
    private func areDrained(_ queues: [Int]) -> Bool {
        !queues.isEmpty && run.connections.allSatisfy(\.activity.isDecoded)
            && queues.map { run.messages.queues[$0] }.allSatisfy {
                // Require acknowledgements too, because a purge or an expiry also empties a queue.
                left(in: $0.name, vhost: $0.vhost) == 0 && $0.acknowledged >= max(1, $0.stored ?? 0)
            }
    }

    private mutating func checkPublishes() {
        let connections = Dictionary(history.connections.map { ($0.id, $0) }) { first, _ in first }
        var (lost, refused, unrecognizable, unchecked, recent) = (0, 0, 0, 0, 0)
        var firstLoss = Double.infinity
        for missing in run.messages.missing {
            guard let connection = connections[missing.connection] else { continue }
            let keptPublishing = history.connections.contains {
                $0.id >= connection.id && $0.activity.lastPublish ?? 0 > missing.time
            }
            let isByFault = connection.end?.fault != nil && connection.end?.isByClient == false
            // Skip the last messages of a program that was ended while publishing; some are always unconfirmed.
            guard keptPublishing || isByFault else { continue }
            let isOld = run.ended - missing.time >= Self.gracePeriod
            if missing.reason == .refused {
                refused += missing.count
            } else if missing.reason == .unrecognizable || run.messages.isIncomplete {
                unrecognizable += missing.count
            } else if keptPublishing ? !hasExited && !isOld : !hasExited || !isOld {
                recent += missing.count
            } else if missing.reason == .unanswered && !areDrained(missing.queues) {
                unchecked += missing.count
            } else {
                lost += missing.count
                firstLoss = min(firstLoss, missing.time)
            }
        }
        if lost > 0 {
            let evidence =
                "It lost at least \(lost.counted("message")), beginning at \((firstLoss - run.began).fixed(1)) s: "
                + "not confirmed, not stored by any queue, and never sent again."
            findings.append(Finding(kind: .notResent, causedHarm: true, evidence: evidence, messages: lost))
        }
        // A nack is only a note, because a test may provoke it on purpose.
        if refused > 0 { notes.append("It did not resend \(refused.counted("message")) that got basic.nack.") }
        let reasons = [
            (
                unrecognizable,
                "their bodies do not tell a resend from another message. Give each a message_id that a resend keeps"
            ),
            (unchecked, "they were not sent again, and a queue that may have stored them was not drained"),
            (recent, "they had not been sent again when the run ended"),
        ]
        for (count, reason) in reasons where count > 0 {
            unverified.append("Whether it lost \(count.counted("unconfirmed message")): \(reason).")
        }
    }

    private mutating func checkDeliveries() {
        var queues: [[String]: (held: Double, hasSettled: Bool)] = [:]
        for connection in history.connections {
            for (name, subscription) in connection.activity.subscriptions where name != ClientActivity.temporaryQueues {
                let key = [connection.activity.virtualHost, name]
                let end = connection.end?.time ?? run.ended
                let held = subscription.heldEarlier + end - (subscription.heldSince ?? end)
                // An acknowledgement may follow the cancellation of its consumer.
                let hasSettled =
                    subscription.hasSettled || subscription.active == 0 && connection.activity.acknowledged > 0
                let previousEntry = queues[key] ?? (0, false)
                queues[key] = (previousEntry.held + held, previousEntry.hasSettled || hasSettled)
            }
        }
        for (key, queue) in queues.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) })
        where !queue.hasSettled && queue.held >= Self.gracePeriod / 2 {
            let remark = "It held deliveries from '\(key[1])' for \(queue.held.withUnit), and never acknowledged one."
            guard let left = left(in: key[1], vhost: key[0]), left > 0, queue.held >= Self.gracePeriod else {
                notes.append(remark)
                continue
            }
            let evidence =
                "\(remark) The queue still has \(left.counted("message"))."
                + " If one job takes that long, let the test run until it is done."
            findings.append(Finding(kind: .neverAcknowledged, causedHarm: true, evidence: evidence, messages: left))
        }
    }
}
