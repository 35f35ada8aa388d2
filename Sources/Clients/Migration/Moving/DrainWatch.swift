/// Decides from a series of observations whether RabbitMQ is drained.
///
/// One observation is not enough, because RabbitMQ's statistics are several seconds old. The counts can be trusted only
/// once they are all zero and no counter has changed for longer than that delay.
package struct DrainWatch: Sendable {
    package enum Phase: String, Sendable {
        /// Messages remain on RabbitMQ, or a queue does not report how many it has.
        case moving
        /// The queues are empty, but messages are still being published to RabbitMQ.
        case publishing
        /// The queues are empty and nothing is published, but the quiet period has not passed yet.
        case settling
        case drained
    }

    private struct Activity {
        var counters: [Int64]
        /// When the queue was first seen empty with these counters; nil while it has messages.
        var quietSince: Duration?
    }

    private let quietPeriod: Duration
    private var queues: [QueueName: Activity] = [:]
    private var published: Int64?
    private var lastPublish: Duration?
    private var start: Duration?
    /// The messages that the shovels have moved since the first observation.
    package private(set) var moved: Int64 = 0
    private var forwarded: [QueueName: Int64]?

    package init(quietPeriod: Duration) { self.quietPeriod = quietPeriod }

    /// Starts the quiet period again, because a broker could not be observed.
    package mutating func interrupt() {
        queues = [:]
        start = nil
    }

    /// The queues that have been empty and unused for the quiet period.
    func idleQueues(at now: Duration) -> Set<QueueName> {
        Set(queues.filter { $0.value.quietSince.map { now - $0 >= quietPeriod } ?? false }.keys)
    }

    /// - Parameter now: the time since an arbitrary fixed origin.
    package mutating func observe(_ state: MigrationState, at now: Duration) -> Phase {
        count(state)
        let start = start ?? now
        self.start = start
        if let published, published != state.published { lastPublish = now }
        published = state.published
        var next: [QueueName: Activity] = [:]
        for row in state.rows {
            // A shovel's counter is current, so it reveals a publisher before RabbitMQ's statistics do.
            let counters = [row.source.published, row.shovel?.forwarded ?? 0]
            let previous = queues[row.id]
            if let previous, previous.counters[0] != counters[0] { lastPublish = now }
            let since = previous?.counters == counters ? previous?.quietSince ?? now : now
            next[row.id] = Activity(counters: counters, quietSince: row.isEmpty ? since : nil)
        }
        queues = next
        guard state.rows.allSatisfy(\.isEmpty) else { return .moving }
        if let lastPublish, now - lastPublish < quietPeriod { return .publishing }
        return now - start >= quietPeriod && idleQueues(at: now).count == queues.count ? .drained : .settling
    }

    private mutating func count(_ state: MigrationState) {
        var counts = forwarded ?? [:]
        for row in state.rows {
            // A starting shovel has no count yet. A shovel that has moved to another node counts from zero again.
            guard let shovel = row.shovel, shovel.state != "starting" else { continue }
            let previous = counts[row.id] ?? (forwarded == nil ? shovel.forwarded : 0)
            moved &+= shovel.forwarded >= previous ? shovel.forwarded &- previous : shovel.forwarded
            counts[row.id] = shovel.forwarded
        }
        forwarded = counts
    }
}
