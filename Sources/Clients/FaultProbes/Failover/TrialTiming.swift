package import Bench
package import Primitives

/// A pure record of when a trial's messages were confirmed and delivered, before and after its fault.
package struct TrialTiming: Sendable {
    /// Gaps are measured separately for each phase.
    package enum Phase: Int, CaseIterable, Sendable {
        case starting
        /// Steady traffic before the fault.
        case before
        /// From the fault until the node is brought back.
        case outage
        /// During and after the node's restart.
        case restored
        /// Publishing has stopped, and messages in flight complete.
        case draining
    }

    /// When each confirmed message was due, and how long it took from then until its confirm.
    private var confirms: [(due: Instant, latency: Interval)] = []
    private var confirmGap = GapMeter()
    private var deliveryGap = GapMeter()
    /// The time of the fault, followed by the times of all confirms until the restart; likewise for deliveries.
    private var outageConfirms: [Instant] = []
    private var outageDeliveries: [Instant] = []
    private var phase = Phase.starting
    private var latenciesBeforeFault = Latencies()
    /// The messages that a consumer on the failing node has received, and that have not been redelivered yet.
    private var awaitingRedelivery: Set<Send> = []

    package private(set) var faultAt: Instant?
    /// The first confirm of a send after the fault.
    package private(set) var firstConfirm: Instant?
    /// The first delivery of a message first sent after the fault.
    package private(set) var firstDelivery: Instant?
    package private(set) var worstConfirm = Interval.zero
    /// The waits that ended in the steady traffic before the fault, and those that ended after it.
    package private(set) var waits = (before: ClientWaits(), after: ClientWaits())
    /// The longest gap between confirms in each finished phase.
    package private(set) var confirmGaps = [GapMeter.Gap](repeating: GapMeter.Gap(), count: Phase.allCases.count)
    /// The longest gap between deliveries in each finished phase.
    package private(set) var deliveryGaps = [GapMeter.Gap](repeating: GapMeter.Gap(), count: Phase.allCases.count)

    package init() {}

    package mutating func confirm(due: Instant, sentAt: Instant, at now: Instant) {
        confirms.append((due, now - due))
        worstConfirm = max(worstConfirm, now - due)
        note(now - due, for: .confirm)
        confirmGap.event(at: now)
        if phase == .outage { outageConfirms.append(now) }
        guard let faultAt else { return latenciesBeforeFault.record(now - due) }
        if firstConfirm == nil && sentAt > faultAt { firstConfirm = now }
    }

    package mutating func deliver(_ stamp: MessageStamp, isFirst: Bool, at now: Instant) {
        deliveryGap.event(at: now)
        if phase == .outage { outageDeliveries.append(now) }
        if awaitingRedelivery.remove(Send(stamp)) != nil {
            if let faultAt { note(now - faultAt, for: .held) }
        } else if isFirst {
            note(now - stamp.time, for: .delivery)
        }
        if let faultAt, firstDelivery == nil, stamp.time > faultAt { firstDelivery = now }
    }

    /// Records a delivery that will never be acknowledged, so the broker has to deliver the message again.
    package mutating func hold(_ send: Send) { awaitingRedelivery.insert(send) }

    package mutating func note(_ wait: Interval, for kind: ClientWaits.Kind) {
        if faultAt != nil {
            waits.after.record(wait, for: kind)
        } else if phase == .before {
            waits.before.record(wait, for: kind)
        }
    }

    /// Starts the next phase, and keeps the longest gaps of the current one.
    package mutating func enter(_ next: Phase) {
        precondition(next.rawValue > phase.rawValue)
        confirmGaps[phase.rawValue] = confirmGap.endPhase()
        deliveryGaps[phase.rawValue] = deliveryGap.endPhase()
        phase = next
    }

    package mutating func fault(at now: Instant) {
        enter(.outage)
        faultAt = now
        outageConfirms = [now]
        outageDeliveries = [now]
    }

    /// Whether messages sent after the fault have been both confirmed and delivered.
    package var isRecovered: Bool { firstConfirm != nil && firstDelivery != nil }

    /// Whether both a confirm and a delivery have arrived after `time`.
    package func isServed(since time: Instant) -> Bool {
        confirmGap.last ?? .zero > time && deliveryGap.last ?? .zero > time
    }

    /// Returns the longest gap in confirms or deliveries since the fault; nil until service has recovered. The wait for
    /// the first new message counts as one gap. Later gaps count too, because a node that is stopping or whose disk has
    /// stalled keeps serving for a while.
    ///
    /// - Parameter takenOver: when a new leader took over. Gaps that begin later have other causes and are reported
    ///   separately. If nil, all gaps count.
    package func outage(takenOver: Instant?) -> GapMeter.Gap? {
        guard let faultAt, let firstConfirm, let firstDelivery else { return nil }
        var longest = GapMeter.Gap(length: max(firstConfirm, firstDelivery) - faultAt, began: faultAt)
        for times in [outageConfirms, outageDeliveries] {
            for (began, ended) in zip(times, times.dropFirst()) where began <= takenOver ?? began {
                if ended - began > longest.length { longest = GapMeter.Gap(length: ended - began, began: began) }
            }
        }
        return longest
    }

    /// The confirm latency around an outage, as at most 300 points: milliseconds after the fault, and milliseconds of
    /// latency. Each point is the slowest message in its time bucket.
    package func timeline(around outage: GapMeter.Gap) -> [(x: Double, y: Double)] {
        guard let faultAt else { return [] }
        let end = (outage.began + outage.length - faultAt).inMilliseconds
        let margin = max(15, end * 0.3)
        return timeline(from: -margin, to: end + margin)
    }

    package var wholeTrialTimeline: [(x: Double, y: Double)] {
        guard let faultAt, let first = confirms.first, let last = confirms.last else { return [] }
        return timeline(from: -(faultAt - first.due).inMilliseconds, to: (last.due - faultAt).inMilliseconds + 1)
    }

    private func timeline(from start: Double, to end: Double) -> [(x: Double, y: Double)] {
        guard let faultAt else { return [] }
        let bucketWidth = (end - start) / 300
        var points: [(x: Double, y: Double)] = []
        var last = -1
        for message in confirms.sorted(by: { $0.due < $1.due }) {
            let x = (message.due - faultAt).inMilliseconds - (faultAt - message.due).inMilliseconds
            guard case let y = message.latency.inMilliseconds, x >= start, x < end else { continue }
            let index = Int((x - start) / bucketWidth)
            if index != last {
                points.append((x, y))
            } else if y > points[points.count - 1].y {
                points[points.count - 1] = (x, y)
            }
            last = index
        }
        return points
    }

    package var latenciesBefore: LatencySummary { latenciesBeforeFault.summary }
}
