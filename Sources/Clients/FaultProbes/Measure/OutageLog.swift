import Bench
package import LocalCluster
package import Primitives

/// Merges the waits of a load's clients into outages, and attributes each to an announced fault. Its size is bounded.
package struct OutageLog: Sendable {
    /// A period in which a client waited for a confirm or a delivery.
    package struct Wait: Sendable {
        package enum Kind: String, Sendable { case confirm, delivery }

        let kind: Kind
        let from: Instant
        let to: Instant
        let hasLostConnection: Bool

        package init(_ kind: Kind, from: Instant, to: Instant, hasLostConnection: Bool = false) {
            self.kind = kind
            self.from = from
            self.to = max(from, to)
            self.hasLostConnection = hasLostConnection
        }

        var length: Interval { to - from }

        /// Whether the waits overlap by more than half of the shorter one. Merging adjacent waits too would turn slow
        /// service into one long outage.
        fileprivate func coincides(with other: Wait) -> Bool {
            (min(to, other.to) - max(from, other.from)) * 2 > min(length, other.length)
        }
    }

    /// Coinciding waits of the publisher and the consumer. The longest wait is the length of the outage.
    package struct Outage: Sendable {
        fileprivate(set) var longest: Wait
        fileprivate(set) var lengths: [Wait.Kind: Interval]
        package fileprivate(set) var hasLostConnection: Bool
        package fileprivate(set) var cause: String?
        /// False if the measurement ended first.
        package fileprivate(set) var hasEnded = true

        package var began: Instant { longest.from }
        package var length: Interval { longest.length }
    }

    struct Event: Sendable {
        let announcement: Announcement
        /// Nil while a lasting fault is still in effect.
        fileprivate(set) var ended: Instant?
        /// When the node that the fault stopped was started again.
        fileprivate(set) var restarted: Instant?
        fileprivate var hasOutage = false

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
    package private(set) var outages: [Outage] = []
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

    package mutating func record(_ wait: Wait, hasEnded: Bool = true) {
        let isLongEnough = wait.length >= min(minimum, max(.milliseconds(5), averageWait * 4))
        if wait.length < minimum { averageWait = (averageWait * 63 + wait.length) / 64 }
        guard isLongEnough || wait.hasLostConnection else { return }
        var outage = Outage(longest: wait, lengths: [wait.kind: wait.length], hasLostConnection: wait.hasLostConnection)
        outage.hasEnded = hasEnded
        for other in open where other.longest.coincides(with: wait) {
            if other.length > outage.length { outage.longest = other.longest }
            outage.lengths.merge(other.lengths, uniquingKeysWith: max)
            outage.hasLostConnection = outage.hasLostConnection || other.hasLostConnection
            outage.hasEnded = outage.hasEnded && other.hasEnded
        }
        open = open.filter { !$0.longest.coincides(with: wait) } + [outage]
    }

    /// Returns the outages that have become final.
    ///
    /// - Parameter horizon: all waits that began before this time, and all announcements, have been recorded.
    package mutating func settle(before horizon: Instant) -> [Outage] {
        let endedOutages = open.filter { $0.longest.to <= horizon }.sorted { $0.began < $1.began }
        open.removeAll { $0.longest.to <= horizon }
        var finalOutages: [Outage] = []
        for var outage in endedOutages {
            let cause = events.lastIndex { explains($0, outage) }
            // A failover after a crash takes milliseconds, so only the preceding fault distinguishes it from noise.
            let isFailover = cause.map { !events[$0].hasOutage && isDirectEffect(outage, of: events[$0]) } ?? false
            guard outage.length >= minimum || outage.hasLostConnection || isFailover else { continue }
            if let cause { (outage.cause, events[cause].hasOutage) = (events[cause].announcement.description, true) }
            finalOutages.append(outage)
        }
        count += finalOutages.count
        outages += finalOutages
        if outages.count > Self.limit {
            outages = outages.sorted { $0.length > $1.length }.prefix(Self.limit * 9 / 10).sorted {
                $0.began < $1.began
            }
        }
        return finalOutages
    }

    private func explains(_ event: Event, _ outage: Outage) -> Bool {
        let time = event.announcement.time
        // A repair that comes after the start of an outage cannot have caused it.
        let maximumLead = event.announcement.isRepair ? .zero : min(Self.maximumLead, outage.length / 2)
        guard time <= outage.began + maximumLead else { return false }
        // Allow longer after a user's mark: it is the fault's only announcement, and a pod may take 30 s to stop.
        let maximumLag = Interval.seconds(event.announcement.kind == .mark ? 60 : 5)
        return event.ended.map { outage.began <= $0 + maximumLag } ?? true
    }

    private func isDirectEffect(_ outage: Outage, of event: Event) -> Bool {
        !event.announcement.isRepair && outage.began <= event.announcement.time + .milliseconds(250)
    }
}
