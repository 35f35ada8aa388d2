package import Bench
package import Primitives

/// A pure record of one trial's sends, confirms, deliveries and fault, each with its time.
package struct TrialLedger: Sendable {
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

    private struct SentMessage {
        let due: Instant
        let firstSent: Instant
        /// From the scheduled send time until the confirm; nil while unconfirmed.
        var latency: Interval?
    }

    private var sent: [SentMessage] = []
    private var confirmGap = GapMeter()
    private var deliveryGap = GapMeter()
    /// The time of the fault, followed by the times of all confirms until the restart; likewise for deliveries.
    private var outageConfirms: [Instant] = []
    private var outageDeliveries: [Instant] = []
    private var phase = Phase.starting
    private var latenciesBeforeFault = Latencies()
    private let run: UInt32
    private var corruptCount: UInt64 = 0
    private var foreignCount: UInt64 = 0
    private let target: FailoverTarget
    /// The messages that `MessageHolder` has received and that have not been redelivered yet.
    private var awaitingRedelivery: Set<UInt64> = []
    /// The messages received by the MQTT session that was offline during the trial.
    private var replayed = BitSet()
    /// Reader 0 follows the stream during the trial, and reader 1 replays it afterwards.
    package var offsets = OffsetChecker(readers: 2)

    package private(set) var reconciliation = Reconciliation()
    package private(set) var faultAt: Instant?
    /// The first confirm of a send after the fault.
    package private(set) var firstConfirm: Instant?
    /// The first delivery of a message first sent after the fault.
    package private(set) var firstDelivery: Instant?
    package private(set) var worstConfirm = Interval.zero
    package private(set) var nacks: UInt64 = 0
    /// The waits that ended in the steady traffic before the fault, and those that ended after it.
    package private(set) var waits = (before: ClientWaits(), after: ClientWaits())
    /// The confirmed messages that the broker still had to deliver at the fault.
    package private(set) var atRisk: UInt64 = 0
    /// The longest gap between confirms in each finished phase.
    package private(set) var confirmGaps = [GapMeter.Gap](repeating: GapMeter.Gap(), count: Phase.allCases.count)
    /// The longest gap between deliveries in each finished phase.
    package private(set) var deliveryGaps = [GapMeter.Gap](repeating: GapMeter.Gap(), count: Phase.allCases.count)

    package init(run: UInt32, target: FailoverTarget = .queue) {
        self.run = run
        self.target = target
    }

    // MARK: Publisher

    /// The number of messages sent, which is also the next sequence number.
    package var count: UInt64 { reconciliation.publishes.count }
    package var unconfirmedCount: UInt64 { reconciliation.publishes.unconfirmedCount }
    package var confirmedCount: UInt64 { reconciliation.publishes.confirmed.count }
    /// All lower sequence numbers are confirmed.
    package var oldestUnconfirmed: UInt64 { reconciliation.publishes.oldestUnconfirmed }

    package func isConfirmed(_ sequence: UInt64) -> Bool { reconciliation.publishes.confirmed.contains(sequence) }

    /// Records the first send of a new message, and returns its sequence number.
    package mutating func publish(due: Instant, at now: Instant) -> UInt64 {
        sent.append(SentMessage(due: due, firstSent: now))
        return reconciliation.publishes.publish()
    }

    package mutating func resend(_ sequence: UInt64, behind: Bool) {
        reconciliation.publishes.resend(sequence, behind: behind)
    }

    package func stamp(of sequence: UInt64) -> MessageStamp {
        MessageStamp(run: run, publisher: 0, sequence: sequence, time: sent[Int(sequence)].due)
    }

    package mutating func confirm(_ sequence: UInt64, sentAt: Instant, at now: Instant) {
        guard reconciliation.publishes.confirm(sequence) else { return }
        let latency = now - sent[Int(sequence)].due
        sent[Int(sequence)].latency = latency
        worstConfirm = max(worstConfirm, latency)
        note(latency, for: .confirm)
        confirmGap.event(at: now)
        if phase == .outage { outageConfirms.append(now) }
        guard let faultAt else {
            latenciesBeforeFault.record(latency)
            return
        }
        if firstConfirm == nil && sentAt > faultAt { firstConfirm = now }
    }

    package mutating func nack(_ sequence: UInt64) { nacks += 1 }

    // MARK: Consumer

    /// - Parameter stamp: nil for a corrupt body.
    package mutating func deliver(_ stamp: MessageStamp?, redelivered: Bool, at now: Instant) {
        deliveryGap.event(at: now)
        if phase == .outage { outageDeliveries.append(now) }
        guard let stamp else {
            corruptCount += 1
            return
        }
        guard stamp.run == run, stamp.publisher == 0 else {
            foreignCount += 1
            return
        }
        let isFirst = !reconciliation.deliveries.seen.contains(stamp.sequence)
        guard reconciliation.deliveries.deliver(stamp.sequence, redelivered: redelivered) else {
            corruptCount += 1
            return
        }
        if awaitingRedelivery.remove(stamp.sequence) != nil {
            if let faultAt { note(now - faultAt, for: .held) }
        } else if isFirst {
            note(now - stamp.time, for: .delivery)
        }
        if let faultAt, firstDelivery == nil, stamp.sequence < count, sent[Int(stamp.sequence)].firstSent > faultAt {
            firstDelivery = now
        }
    }

    /// Records a delivery that will never be acknowledged, so the broker has to deliver the message again.
    package mutating func hold(_ stamp: MessageStamp?) {
        guard let stamp else {
            corruptCount += 1
            return
        }
        if stamp.run == run { awaitingRedelivery.insert(stamp.sequence) }
    }

    /// Records a message of the MQTT session that was offline.
    package mutating func replay(_ stamp: MessageStamp?) {
        guard let stamp else {
            corruptCount += 1
            return
        }
        if stamp.run == run && stamp.sequence < count { _ = replayed.insert(stamp.sequence) }
    }

    /// Records a message that was read from a stream. Each offset counts as one delivery.
    package mutating func read(_ stamp: MessageStamp?, offset: UInt64, isReplay: Bool, at now: Instant) {
        guard offsets.record(stamp, offset: offset, reader: isReplay ? 1 : 0, now: now) else { return }
        deliver(stamp, redelivered: false, at: now)
    }

    // MARK: Phases and results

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
        // For streams and MQTT, delivered messages stay at risk, because all are read again at the end.
        let delivered = target == .queue ? reconciliation.deliveries.seen.count : 0
        atRisk = confirmedCount - min(confirmedCount, delivered)
        outageConfirms = [now]
        outageDeliveries = [now]
    }

    /// Whether messages sent after the fault have been both confirmed and delivered.
    package var isRecovered: Bool { firstConfirm != nil && firstDelivery != nil }

    /// Whether both a confirm and a delivery have arrived after `time`.
    package func isServed(since time: Instant) -> Bool {
        confirmGap.last ?? .zero > time && deliveryGap.last ?? .zero > time
    }

    package var isComplete: Bool {
        unconfirmedCount == 0 && reconciliation.deliveries.seen.count >= count && offsets.isCaughtUp
            && (target != .mqtt || replayed.count >= count)
    }

    /// Increases with every confirm and delivery, so that a caller can detect a stall.
    package var progress: UInt64 {
        confirmedCount + reconciliation.deliveries.count + offsets.reads + replayed.count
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
        guard let faultAt, let first = sent.first, let last = sent.last else { return [] }
        return timeline(from: -(faultAt - first.due).inMilliseconds, to: (last.due - faultAt).inMilliseconds + 1)
    }

    private func timeline(from start: Double, to end: Double) -> [(x: Double, y: Double)] {
        guard let faultAt else { return [] }
        let bucketWidth = (end - start) / 300
        var points: [(x: Double, y: Double)] = []
        var last = -1
        for message in sent {
            let x = (message.due - faultAt).inMilliseconds - (faultAt - message.due).inMilliseconds
            guard let y = message.latency?.inMilliseconds, x >= start, x < end else { continue }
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

    package var integrity: Integrity {
        var counts = reconciliation.integrity()
        counts.corrupt = corruptCount
        counts.foreign = foreignCount
        // The stream has no retention, so the time does not matter.
        if target.isStream { counts.offsets = offsets.findings(now: .zero) }
        if target == .mqtt {
            let (confirmed, seen) = (reconciliation.publishes.confirmed, reconciliation.deliveries.seen)
            counts.lost += UInt64(
                (0..<count).count { confirmed.contains($0) && seen.contains($0) && !replayed.contains($0) })
        }
        if target.isExactlyOnce {
            counts.duplicatesUnexplained = max(counts.duplicatesUnexplained, counts.duplicatesUnflagged)
        }
        return counts
    }

    package var latenciesBefore: LatencySummary { latenciesBeforeFault.summary }
}
