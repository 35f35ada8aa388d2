package import Primitives
package import QuorumQueue

/// Messages a second that came and went in a queue, over the last five to ten seconds.
package struct QueueRates: Hashable, Sendable {
    /// See `QueueTraffic`.
    package var published = 0.0
    /// See `QueueTraffic`.
    package var delivered = 0.0
    /// See `QueueTraffic`.
    package var redelivered = 0.0
    /// See `QueueTraffic`.
    package var acknowledged = 0.0
    /// By how much the queue's messages that nobody holds became more, or fewer.
    package var ready = 0.0
    /// The same of those that consumers hold.
    package var unacknowledged = 0.0

    /// Nothing moves.
    package init() {}

    init(from earlier: QueueSample, to sample: QueueSample, within time: Interval) {
        func rate(_ count: (QueueSample) -> Int64) -> Double {
            Double(count(sample) &- count(earlier)) * 1e9 / Double(time.nanoseconds)
        }
        published = rate { Int64(bitPattern: $0.traffic.published) }
        delivered = rate { Int64(bitPattern: $0.traffic.delivered) }
        redelivered = rate { Int64(bitPattern: $0.traffic.redelivered) }
        acknowledged = rate { Int64(bitPattern: $0.traffic.acknowledged) }
        ready = rate { Int64($0.ready) }
        unacknowledged = rate { Int64($0.unacknowledged) }
    }
}

/// What a queue has had so far, and has.
package struct QueueSample: Hashable, Sendable {
    package var traffic: QueueTraffic
    package var ready: Int
    package var unacknowledged: Int

    package init(traffic: QueueTraffic = QueueTraffic(), ready: Int = 0, unacknowledged: Int = 0) {
        self.traffic = traffic
        self.ready = ready
        self.unacknowledged = unacknowledged
    }
}

/// What a queue had had at two moments. They are taken while something happens: a queue at rest costs no time.
package struct TrafficSamples {
    private static let interval = Interval.seconds(5)

    private var older = (queue: QueueSample(), at: Instant.zero)
    private var newer = (queue: QueueSample(), at: Instant.zero)
    private(set) var lastActivity = Instant.zero

    package init() {}

    /// Something happens in the queue. When it is time for a sample, `queue` says what there was before.
    package mutating func noteActivity(at now: Instant, _ queue: @autoclosure () -> QueueSample) {
        let wasAtRest = isAtRest(at: now)
        lastActivity = now
        guard wasAtRest || now - newer.at >= TrafficSamples.interval else { return }
        let sample = (queue(), now)
        older = wasAtRest ? sample : newer
        newer = sample
    }

    /// What it had had when it last came out of its rest, or five to ten seconds ago if it has been busy for longer.
    var earlier: QueueSample { older.queue }

    private func isAtRest(at now: Instant) -> Bool { now - lastActivity >= TrafficSamples.interval }

    /// - Parameter queue: what it has now.
    package func rates(at now: Instant, _ queue: QueueSample) -> QueueRates {
        guard !isAtRest(at: now) else { return QueueRates() }
        return QueueRates(from: older.queue, to: queue, within: max(now - older.at, .seconds(1)))
    }
}
