package import Primitives
package import QuorumQueue

/// A queue's message rates per second, over the last five to ten seconds.
package struct QueueRates: Hashable, Sendable {
    private var earlier = QueueSample()
    private var later = QueueSample()
    private var time = Interval.seconds(1)

    package init() {}

    init(from earlier: QueueSample, to later: QueueSample, within time: Interval) {
        self.earlier = earlier
        self.later = later
        self.time = time
    }

    package func of(_ count: (QueueTraffic) -> UInt64) -> Double { rate { Int64(bitPattern: count($0.traffic)) } }

    /// The growth of the number of ready messages, per second.
    package var ready: Double { rate { Int64($0.ready) } }
    /// The growth of the number of unacknowledged messages, per second.
    package var unacknowledged: Double { rate { Int64($0.unacknowledged) } }

    private func rate(_ count: (QueueSample) -> Int64) -> Double {
        Double(count(later) &- count(earlier)) * 1e9 / Double(time.nanoseconds)
    }
}

/// A queue's cumulative traffic and its current message counts.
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

/// Two samples of a queue's counters. They are taken only during activity, so an idle queue costs no time.
package struct TrafficSamples {
    private static let interval = Interval.seconds(5)

    private struct TimedSample {
        /// The sample as the only element; empty if all counters are zero, to save memory.
        private let storage: [QueueSample]
        let at: Instant

        init(queue: QueueSample = QueueSample(), at: Instant = .zero) {
            storage = queue == QueueSample() ? [] : [queue]
            self.at = at
        }

        var queue: QueueSample { storage.first ?? QueueSample() }
    }

    private var older = TimedSample()
    private var newer = TimedSample()
    private(set) var lastActivity = Instant.zero

    /// The consumer capacity as of the last activity; see `capacity(at:isBacklogged:)`.
    private var capacity = 1.0

    package init() {}

    /// The recent fraction of time in which consumers could take a new message at once.
    ///
    /// - Parameter isBacklogged: messages have waited for busy consumers since the last activity.
    func capacity(at now: Instant, isBacklogged: Bool) -> Double {
        let weight = min(1, Double((now - lastActivity).nanoseconds) / Double(TrafficSamples.interval.nanoseconds))
        return capacity + ((isBacklogged ? 0 : 1) - capacity) * weight
    }

    /// Records activity in the queue. The other arguments describe its state before that activity.
    package mutating func noteActivity(
        at now: Instant, isBacklogged: Bool = false, _ queue: @autoclosure () -> QueueSample
    ) {
        capacity = capacity(at: now, isBacklogged: isBacklogged)
        let wasAtRest = isIdle(at: now)
        lastActivity = now
        guard wasAtRest || now - newer.at >= TrafficSamples.interval else { return }
        let sample = TimedSample(queue: queue(), at: now)
        older = wasAtRest ? sample : newer
        newer = sample
    }

    /// The sample from when the queue last became busy, or from five to ten seconds ago if it has been busy for longer.
    var earlier: QueueSample { older.queue }

    func isIdle(at now: Instant) -> Bool { now - lastActivity >= TrafficSamples.interval }

    package func rates(at now: Instant, _ queue: QueueSample) -> QueueRates {
        guard !isIdle(at: now) else { return QueueRates() }
        return QueueRates(from: older.queue, to: queue, within: max(now - older.at, .seconds(1)))
    }
}
