import LocalCluster
import ManagementFormat

struct QueueName: Hashable, Sendable {
    let vhost: String
    let name: String

    var title: String { vhost == "/" ? name : "\(name) in \(vhost)" }
}

/// What the nodes have reported about one queue during a run.
struct QueueReading: Sendable {
    struct Contents: Equatable, Sendable {
        /// Ready or unacknowledged.
        let waiting: Int
        let delayed: Int
        /// Includes dead letters that wait for a target.
        let parked: Int
    }

    static let columns =
        "name,vhost,type,state,exclusive,auto_delete,arguments,effective_policy_definition,delivery_limit,"
        + "counts_stale,messages,messages_delayed,messages_dlx,messages_ended"

    private(set) var exists = true
    /// Nil for a stream, and for a queue that has no leader or is gone.
    var contents: Contents?
    private(set) var isStream = false
    private(set) var isTemporary = false
    private(set) var hasDeadLetterExchange = false
    private(set) var deadLettersRefusals = false
    private(set) var hasDeliveryLimit = false
    /// The last period in which every reading showed waiting messages, and their number at its end.
    private(set) var backlog: (since: Double, until: Double, count: Int)?
    private var wasEmpty = true
    /// The highest value of each counter in `messages_ended`. They are lower bounds, because a restart may reset them.
    private var ended: [String: Int] = [:]

    func ended(_ causes: String...) -> Int { causes.sum { ended[$0] ?? 0 } }

    var gone: QueueReading {
        var reading = self
        (reading.exists, reading.contents) = (false, nil)
        return reading
    }

    mutating func update(from queue: JSON) {
        func setting(_ key: String) -> JSON? {
            queue["arguments"]?["x-" + key] ?? queue["effective_policy_definition"]?[key]
        }
        func count(_ key: String) -> Int { Int(queue[key]?.integer ?? 0) }
        (exists, contents) = (true, nil)
        isStream = queue["type"] == "stream"
        isTemporary = queue["exclusive"] == true || queue["auto_delete"] == true
        hasDeadLetterExchange = setting("dead-letter-exchange") != nil
        deadLettersRefusals = hasDeadLetterExchange && setting("overflow") == "reject-publish-dlx"
        guard !isStream, queue["counts_stale"] != true, queue["messages"]?.integer != nil,
            !["minority", "down"].contains(queue["state"]?.string)
        else { return }
        hasDeliveryLimit = queue["delivery_limit"]?.integer != nil
        contents = Contents(
            waiting: count("messages"), delayed: count("messages_delayed"), parked: count("messages_dlx"))
        if case let (waiting, now) = (count("messages"), ClientJournal.now), waiting > 0 {
            backlog = (wasEmpty ? now : backlog?.since ?? now, now, waiting)
        }
        wasEmpty = count("messages") == 0
        guard case .object(let counters)? = queue["messages_ended"] else { return }
        ended.merge(counters.mapValues { Int($0.integer ?? 0) }, uniquingKeysWith: max)
    }
}
