import Gateway
import Primitives

/// Tracks the rerouting of all blocked dead letters of a queue after a topology change.
///
/// Any blocked dead letter may match a queue that has gained a route. To preserve order, that queue gets no dead letter
/// that the scan has not reached. Other queues do not wait for the scan.
struct BacklogScan {
    /// The queues that may have gained a route.
    enum RouteGain: Hashable {
        case queue(GroupID)
        case anyQueue
    }

    /// The shortest time between the starts of two scans.
    private static let interval = Interval.seconds(1)
    /// The pause after a scan is this multiple of its duration, unless dead letters are waiting for the next scan.
    private static let pauseFactor: UInt64 = 4
    /// Changes that seem unrelated cause a scan after this time, because MQTT subscriptions are routes too.
    private static let refreshInterval = Interval.seconds(300)

    /// The oldest topology generation that routed a dead letter that is not in `remaining`.
    var routedGeneration = UInt64.max
    /// The dead letters that the current scan has not routed yet.
    private(set) var remaining = RangeSet<UInt64>()
    private var startedAt: Instant?
    private var earliestStart = Instant.zero
    private var nextRefresh: Instant?
    private var pauseEnd = Instant.zero

    /// The route gains from before the current scan started, and those since then.
    private var currentGains: Set<RouteGain> = []
    private var upcomingGains: Set<RouteGain> = []
    /// The route gains that recurred during the last scan. They are not postponed again, or a queue whose bindings keep
    /// changing would never get a dead letter.
    private var overdueGains: Set<RouteGain> = []

    mutating func note(_ gain: RouteGain) { upcomingGains.insert(gain) }

    mutating func pass(_ number: UInt64) { remaining.remove(number) }

    func allows(_ number: UInt64, to target: GroupID) -> Bool {
        allows(number, .queue(target)) && allows(number, .anyQueue)
    }

    private func allows(_ number: UInt64, _ gain: RouteGain) -> Bool {
        guard currentGains.contains(gain) else { return !upcomingGains.contains(gain) }
        return number <= remaining.lowest && (overdueGains.contains(gain) || !upcomingGains.contains(gain))
    }

    /// Ends a scan that is complete, and starts one that is due.
    ///
    /// - Parameters:
    ///   - targets: the queues that dead letters are waiting for.
    ///   - isOutdated: the route of a dead letter may have changed.
    mutating func advance(
        over deadLetters: RangeSet<UInt64>, targets: some Sequence<GroupID>, isOutdated: Bool, generation: UInt64,
        now: Instant
    ) {
        guard remaining.isEmpty else { return }
        if let startedAt {
            pauseEnd = now + Interval(nanoseconds: (now - startedAt).nanoseconds * BacklogScan.pauseFactor)
            overdueGains = currentGains.intersection(upcomingGains)
            currentGains = []
            self.startedAt = nil
        }
        let refresh = nextRefresh ?? now + BacklogScan.refreshInterval
        nextRefresh = refresh
        guard isOutdated || !upcomingGains.isEmpty || routedGeneration != generation && now >= refresh,
            now >= earliestStart,
            now >= pauseEnd || targets.contains(where: { !allows(.max, to: $0) })
        else { return }
        remaining = deadLetters
        routedGeneration = generation
        currentGains = upcomingGains
        upcomingGains = []
        startedAt = now
        nextRefresh = nil
        earliestStart = now + BacklogScan.interval
    }
}
