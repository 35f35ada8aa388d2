import Bench
package import LocalCluster
package import Primitives

/// Merges the waits of a queue, and those of each of its lanes, into outages, and attributes each to an announced
/// fault. Its size is bounded.
package struct OutageLog: Sendable {
    /// A period in which a client waited for a confirm or a delivery.
    package struct Wait: Sendable {
        package enum Kind: String, Sendable { case confirm, delivery }

        let kind: Kind
        let from: Instant
        let to: Instant
        /// The lane and where it was; nil if the whole queue was not served.
        package var lane: (number: Int, address: String)?
        var hasLostConnection = false
        /// Whether the client's patience ended the wait at one address.
        var hasGivenUp = false
        /// Whether this program was itself held up meanwhile, so that the wait may have been shorter.
        var isUpperBound = false
        /// False if the measurement ended first.
        var hasEnded = true
        /// What is known to have kept the broker from serving.
        var reason: String?

        package init(_ kind: Kind, from: Instant, to: Instant) {
            (self.kind, self.from, self.to) = (kind, from, max(from, to))
        }

        var length: Interval { to - from }

        /// Whether the waits overlap by more than half of the shorter one. Merging adjacent waits too would turn slow
        /// service into one long outage.
        func coincides(with other: Wait) -> Bool {
            (min(to, other.to) - max(from, other.from)) * 2 > min(length, other.length)
        }
    }

    /// Coinciding waits for confirms and deliveries. The longest wait is the length of the outage.
    package struct Outage: Sendable {
        /// It has the marks of the other waits too.
        fileprivate(set) var wait: Wait
        fileprivate(set) var lengths: [Wait.Kind: Interval]
        package fileprivate(set) var cause: String?
        /// The fault with which the outage began, if `cause` is a later one.
        fileprivate(set) var firstCause: String?

        package var length: Interval { wait.length }
        var began: Instant { wait.from }

        fileprivate mutating func merge(_ other: Outage) {
            let marks = other.length > length ? exchange(&wait, with: other.wait) : other.wait
            lengths.merge(other.lengths, uniquingKeysWith: max)
            wait.hasLostConnection = wait.hasLostConnection || marks.hasLostConnection
            wait.hasGivenUp = wait.hasGivenUp || marks.hasGivenUp
            (wait.hasEnded, wait.reason) = (wait.hasEnded && marks.hasEnded, wait.reason ?? marks.reason)
        }
    }

    struct Event: Sendable {
        let announcement: Announcement
        /// Nil while a lasting fault is still in effect.
        fileprivate(set) var ended: Instant?
        /// When the node that the fault stopped was started again.
        fileprivate(set) var restarted: Instant?
        /// The longest outage of the queue, and of any lane, that the event has caused.
        fileprivate var longest = [Interval.zero, .zero]

        /// The end of the fault's effect, in a run that ends at `end`.
        func until(_ end: Instant) -> Instant {
            (announcement.kind == .fault && announcement.node != nil ? restarted : ended) ?? end
        }
    }

    /// The default for the shortest wait that counts as an outage without a fault or a lost connection.
    package static let defaultMinimumOutage = Interval.milliseconds(50)
    package static let limit = 10_000
    /// A wait begins when a message is sent, which may be this long before the fault that delays the message.
    private static let maximumLead = Interval.milliseconds(50)

    private let minimum: Interval
    private var averageWait = Interval.zero
    /// Outages that a wait of the other client may still extend.
    private var open: [Outage] = []
    /// Ordered by end time. Beyond `limit`, the shortest are dropped.
    private var all: [Outage] = []
    /// The number of the queue's outages, including those that were dropped.
    package private(set) var count = 0
    /// Beyond `limit`, the oldest are dropped.
    private(set) var events: [Event] = []

    package init(minimum: Interval = defaultMinimumOutage) { self.minimum = minimum }

    package mutating func add(_ announcement: Announcement) {
        if announcement.kind == .repair, let node = announcement.node,
            let down = events.lastIndex(where: { $0.announcement.node == node }), events[down].restarted == nil
        {
            events[down].restarted = announcement.time
        }
        for index in events.indices where events[index].ended == nil {
            let isNamed = announcement.kind == .end && announcement.text == events[index].announcement.text
            if isNamed || announcement.kind == .heal { events[index].ended = announcement.time }
        }
        events.append(
            Event(announcement: announcement, ended: announcement.kind == .lastingFault ? nil : announcement.time))
        if events.count > Self.limit { events.removeFirst(Self.limit / 10) }
    }

    package var outages: [Outage] { all.filter { $0.wait.lane == nil } }
    package var clientWaits: [Outage] { all.filter { $0.wait.lane != nil } }
    /// Shorter waits are normal on this cluster.
    var noise: Interval { min(minimum, max(.milliseconds(5), averageWait * 4)) }

    package mutating func record(_ wait: Wait) {
        let isLongEnough = wait.length >= noise
        if wait.length < minimum { averageWait = (averageWait * 63 + wait.length) / 64 }
        guard isLongEnough || wait.hasLostConnection && wait.lane != nil else { return }
        var outage = Outage(wait: wait, lengths: [wait.kind: wait.length])
        open.removeAll { other in
            let isSame = other.wait.lane?.number == wait.lane?.number && other.wait.coincides(with: wait)
            if isSame { outage.merge(other) }
            return isSame
        }
        open.append(outage)
    }

    /// Returns the outages that have become final.
    ///
    /// - Parameters:
    ///   - horizon: all announcements before this time have been added.
    ///   - ongoing: the waits that have not ended.
    package mutating func settle(before horizon: Instant, ongoing: [Wait] = []) -> [Outage] {
        func isFinal(_ outage: Outage) -> Bool {
            outage.wait.to <= horizon
                && !ongoing.contains { $0.lane?.number == outage.wait.lane?.number && $0.from < outage.wait.to }
        }
        let ended = open.filter(isFinal).sorted { $0.began < $1.began }
        open.removeAll(where: isFinal)
        var finalOutages: [Outage] = []
        for var outage in ended {
            let (first, side) = (events.lastIndex { explains($0, outage) }, outage.wait.lane == nil ? 0 : 1)
            let inside = events.lastIndex {
                !$0.announcement.isRepair && (outage.began..<outage.wait.to).contains($0.announcement.time)
            }
            // A later fault may prolong the queue's outage, but a lane waits for its own node.
            let isExplained = side == 1 && first.map { isDirectEffect(outage, of: events[$0]) } == true
            let cause = outage.length >= minimum && !isExplained ? inside ?? first : first
            // A failover after a crash takes milliseconds, so only the preceding fault distinguishes it from noise.
            let isFailover = cause.map {
                outage.length > events[$0].longest[side] && isDirectEffect(outage, of: events[$0])
            }
            guard
                outage.length >= minimum || outage.wait.hasLostConnection || isFailover == true || !outage.wait.hasEnded
            else { continue }
            if let cause {
                outage.cause = events[cause].announcement.description
                if let first, first != cause, isDirectEffect(outage, of: events[first]) {
                    outage.firstCause = events[first].announcement.description
                }
                events[cause].longest[side] = max(events[cause].longest[side], outage.length)
            }
            finalOutages.append(outage)
        }
        count += finalOutages.count { $0.wait.lane == nil }
        all += finalOutages
        if all.count > Self.limit {
            all = all.sorted { $0.length > $1.length }.prefix(Self.limit * 9 / 10).sorted { $0.began < $1.began }
        }
        return finalOutages
    }

    private func explains(_ event: Event, _ outage: Outage) -> Bool {
        // A repair that comes after the start of an outage cannot have caused it.
        let maximumLead = event.announcement.isRepair ? .zero : min(Self.maximumLead, outage.length / 2)
        guard event.announcement.time <= outage.began + maximumLead else { return false }
        // Allow longer after a user's mark: it is the fault's only announcement, and a pod may take 30 s to stop.
        let maximumLag = Interval.seconds(event.announcement.kind == .mark ? 60 : 5)
        return event.ended.map { outage.began <= $0 + maximumLag } ?? true
    }

    private func isDirectEffect(_ outage: Outage, of event: Event) -> Bool {
        let lag = Interval.milliseconds(event.announcement.kind == .mark ? 2_000 : 250)
        return !event.announcement.isRepair && outage.began <= event.announcement.time + lag
    }
}
