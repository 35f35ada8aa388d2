import Bench
import ClientObserver
import ManagementFormat

/// The fates of the messages that one queue has stored. Each message has exactly one.
struct QueueAccount: Sendable {
    /// The raw values are those of the JSON report.
    enum Fate: String, CaseIterable, Sendable {
        case acknowledged
        case autoAcknowledged = "auto_acknowledged"
        case discarded
        case deadLettered = "dead_lettered"
        case expired
        case dropped
        case deduplicated
        case parked
        case purged
        case deleted
        case left
        case unknown

        var label: String {
            switch self {
            case .autoAcknowledged: "taken with auto_ack"
            case .discarded: "discarded by the program"
            case .deadLettered: "dead-lettered"
            case .dropped: "dropped by a limit"
            case .deleted: "deleted with the queue"
            default: rawValue
            }
        }
    }

    let name: QueueName
    /// What the relay has seen; nil if no client has named the queue.
    let observed: MessageSummary.Queue?
    let reading: QueueReading?
    /// Nil if the relay cannot tell which publishes were meant for this queue.
    private(set) var published: Int?
    /// The messages that were confirmed on the queue's routes, whether or not it was bound at the time.
    private(set) var confirmed = 0
    private(set) var lastPublish = 0.0
    private(set) var delivered = 0
    private(set) var repeated = 0
    private var fates: [Fate: Int] = [:]

    subscript(fate: Fate) -> Int { fates[fate] ?? 0 }

    var stored: Int { fates.values.sum(\.self) }
    /// The jobs that no client has finished. A test's cleanup must not hide them.
    var unfinished: Int { self[.left] + self[.purged] + self[.deleted] }
    var isTemporary: Bool { observed?.isTemporary == true || reading?.isTemporary == true }
    var hasDeadLetterExchange: Bool { reading?.hasDeadLetterExchange ?? observed?.hasDeadLetterExchange ?? false }

    /// - Parameters:
    ///   - routes: those that lead to the queue.
    ///   - unroutable: the dropped messages that no queue has claimed yet. They explain a remainder.
    ///   - isCounted: whether the queues could be read at the end.
    init(
        _ name: QueueName, observed: MessageSummary.Queue?, reading: QueueReading?, routes: [MessageSummary.Route],
        unroutable: inout Int, isCounted: Bool
    ) {
        (self.name, self.observed, self.reading) = (name, observed, reading)
        published = routes.isEmpty ? nil : routes.sum(\.published)
        (confirmed, lastPublish) = (routes.sum(\.confirmed), routes.map(\.lastPublish).max() ?? 0)
        (delivered, repeated) = (observed?.delivered ?? 0, observed?.repeated ?? 0)
        // The key of a route with several queues does not say which of them were bound when.
        let ownRoutes = routes.filter { $0.queues.count == 1 && !$0.ignoresKey && $0.purpose != .broadcast }
        guard reading?.isStream != true else {
            fates[.left] = ownRoutes.sum { $0.confirmed - $0.deduplicated }
            return
        }
        addRemovals(deduplicated: ownRoutes.sum(\.deduplicated))
        var remainder = max(0, ownRoutes.sum(\.confirmed) - stored)
        func explain(atMost count: Int) -> Int {
            let part = min(remainder, max(0, count))
            remainder -= part
            return part
        }
        fates[.acknowledged, default: 0] += explain(atMost: observed?.undone ?? 0)
        unroutable -= explain(atMost: unroutable)
        let wasDeleted = isTemporary || observed?.wasDeleted == true || isCounted && reading?.exists != true
        fates[.deleted] = max(observed?.deleted ?? 0, explain(atMost: wasDeleted ? .max : 0))
        fates[.unknown] = remainder
    }

    /// Adds what the relay has seen the clients do, and what the nodes have counted.
    private mutating func addRemovals(deduplicated: Int) {
        let reading = reading ?? QueueReading()
        let (rejected, parked) = (observed?.rejected ?? 0, reading.contents?.parked ?? 0)
        fates = [
            .acknowledged: observed?.acknowledged ?? 0, .autoAcknowledged: observed?.autoAcknowledged ?? 0,
            .deduplicated: deduplicated + reading.ended("duplicates", "replaced", "cancelled", "cancellations"),
            .purged: max(observed?.purged ?? 0, reading.ended("purged")) + reading.ended("removed", "moved"),
            .parked: parked, .left: reading.contents.map { $0.waiting + $0.delayed } ?? 0,
        ]
        // Clients of other protocols reject too, but only the nodes see that.
        let allRejected = max(rejected, reading.ended("rejected"))
        if hasDeadLetterExchange {
            fates[.deadLettered] = max(0, allRejected + reading.ended("expired", "maxlen", "delivery_limit") - parked)
        } else {
            fates[.discarded] = allRejected
            fates[.expired] = reading.ended("expired")
            fates[.dropped] = max(
                reading.ended("maxlen"), reading.ended("dropped") - reading.ended("expired", "rejected"))
        }
    }

    /// One account for several temporary queues.
    init(summing accounts: [QueueAccount]) {
        (name, observed, reading) = (QueueName(vhost: "/", name: "(temporary queues)"), nil, nil)
        published = accounts.contains { $0.published != nil } ? accounts.sum { $0.published ?? 0 } : nil
        (delivered, repeated) = (accounts.sum(\.delivered), accounts.sum(\.repeated))
        for account in accounts { fates.merge(account.fates, uniquingKeysWith: +) }
    }

    /// Nil for a stream, and if the queue could not be counted at the end.
    var left: Int? { reading?.contents != nil || reading == nil && observed == nil ? self[.left] : nil }

    var json: JSON {
        var members: [String: JSON] = [
            "name": .string(name.name), "vhost": .string(name.vhost), "published": .count(published),
            "stored": .count(stored), "delivered": .count(delivered), "repeated": .count(repeated),
        ]
        for fate in Fate.allCases { members[fate.rawValue] = .count(fate == .left ? left : self[fate]) }
        return .object(members)
    }
}
