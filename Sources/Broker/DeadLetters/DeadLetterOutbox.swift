import Gateway
import Messages
import Primitives
import QuorumQueue
import Topology

/// The routed dead letters for one target queue. They are sent in order, and only as fast as the queue stores them.
///
/// After a refusal, the outbox backs off and then sends a single dead letter. Each stored dead letter widens the window
/// by one. A full queue therefore costs one log entry per second, however many dead letters wait for it.
///
/// While the queue is full or unresponsive, its dead letters wait in the backlogs of their sources.
final class DeadLetterOutbox {
    private struct Item {
        let deadLetter: DeadLetterID
        /// The dead letter's trace name; nil if it was routed before.
        var trace: String?
        /// The item's contribution to `fetchedBytes`.
        let fetchedSize: Int
    }

    private static let windowLimit = 1_024
    /// The wait after a refusal doubles within this range.
    private static let backoff = Interval.milliseconds(50)...Interval.milliseconds(950)
    /// A queue that has not answered for this long is treated as unavailable.
    private static let stallTimeout = Interval.seconds(1)
    private static let stalledLimit = 16 << 20

    private let group: GroupID
    private unowned let publisher: DeadLetterPublisher
    private var gateway: GatewayLoop { publisher.gateway }

    private var waiting = Ring<Item>()
    private var inFlight = Ring<Item>()
    /// Set after a refusal or a stall. Nothing is sent until all dead letters in flight are answered.
    private var isHalted = false
    /// Whether the dead letters in flight have been unanswered for `stallTimeout`.
    private var isStalled = false
    /// The size of this outbox's dead letters that were fetched from a backlog. No prefetch limit covers them.
    private var fetchedBytes = 0
    /// The size of the unanswered dead letters that no longer count towards their sources' limits.
    private var stalledBytes = 0 { didSet { publisher.stalledBytes += stalledBytes - oldValue } }
    private var window = DeadLetterOutbox.windowLimit
    private var backoff = DeadLetterOutbox.backoff.lowerBound
    /// Nothing is sent before this time.
    private var nextAttempt = Instant.zero
    /// The time of the last answer, or of the last send while nothing was in flight.
    private var lastUse: Instant

    init(_ group: GroupID, publisher: DeadLetterPublisher) {
        self.group = group
        self.publisher = publisher
        lastUse = publisher.gateway.now
    }

    /// Dead letters wait while a node that stores only the target has an alarm. That alarm does not block the source's
    /// publishers, so their dead letters would keep filling the node.
    private func isOpen(to source: DeadLetterSource) -> Bool {
        !isHalted && gateway.now >= nextAttempt
            && gateway.queueAlarms.perNodeAlarms(of: group, from: source.handle.group).isEmpty
    }

    /// The number of blocked dead letters to fetch now.
    func demand(from source: DeadLetterSource) -> Int {
        guard isOpen(to: source), fetchedBytes == 0 else { return 0 }
        // While stalled dead letters use memory, fetch none for a queue that has no reachable leader.
        return publisher.stalledBytes == 0 || publisher.targets.target(group, gateway).hasReachableLeader ? window : 0
    }

    /// Whether the queue is storing dead letters from a backlog.
    var isDraining: Bool { fetchedBytes > 0 && !isStalled }

    /// Whether the outbox has been empty for so long that its backoff can be discarded.
    func isIdle(_ now: Instant) -> Bool {
        waiting.isEmpty && inFlight.isEmpty && now - lastUse >= PublishTargets.idleLimit
    }

    /// Adds a dead letter. The publisher gets exactly one answer for it, unless its source ends.
    func add(_ deadLetter: DeadLetterID, size: Int, isFetched: Bool, trace: String?) {
        guard isOpen(to: deadLetter.source), !isFetched || fetchedBytes < DeadLetterBacklog.fetchBytes else {
            return publisher.postpone(deadLetter, for: group)
        }
        let fetchedSize = isFetched ? max(size, DeadLetterBacklog.smallSize) : 0
        fetchedBytes += fetchedSize
        waiting.append(Item(deadLetter: deadLetter, trace: trace, fetchedSize: fetchedSize))
        send()
    }

    func tick() {
        guard !inFlight.isEmpty, gateway.now - lastUse >= DeadLetterOutbox.stallTimeout else { return send() }
        lastUse = gateway.now
        isStalled = true
        halt()
        // Sent dead letters cannot be withdrawn. If memory allows, mark them blocked so they delay no other target.
        let size = (0..<inFlight.count).reduce(0) { $0 + (inFlight[$1].deadLetter.unsettled?.message.count ?? 0) }
        let otherStalledBytes = publisher.stalledBytes - stalledBytes
        guard otherStalledBytes == 0 || otherStalledBytes + size <= DeadLetterOutbox.stalledLimit else { return }
        stalledBytes = max(stalledBytes, size, 1)
        for index in 0..<inFlight.count where inFlight[index].deadLetter.unsettled != nil {
            let deadLetter = inFlight[index].deadLetter
            deadLetter.source.block(deadLetter.number)
            deadLetter.source.backlog.lastBlockingQueue = group
        }
    }

    private func send() {
        invariant(!isHalted || waiting.isEmpty, "no dead letter is queued that could overtake a refused one")
        while inFlight.count < window, let item = waiting.first {
            guard gateway.node.topology.queue(group: group) != nil else { return halt() }
            let target = publisher.targets.target(group, gateway)
            // One dead letter may always be in flight, so that busy publishers cannot starve dead-lettering.
            if !inFlight.isEmpty && (target.isBlocked || !target.hasReachableLeader) { return }
            // A dead letter that is sent now could overtake the refused one.
            if target.hasUnreportedRefusal { return }
            waiting.popFirst()
            send(item, to: target)
        }
    }

    private func send(_ item: Item, to target: PublishTarget) {
        guard let deadLetter = item.deadLetter.unsettled, let routed = deadLetter.routed else {
            fetchedBytes -= item.fetchedSize
            return
        }
        var options = PublishOptions(priority: routed.priority, expiration: routed.expiration)
        options.isDeadLetter = true
        var floor: DeadLetterFloor?
        if let id = routed.publishingID {
            // With `isDeadLetter`, the target would trim its deduplication state for this publisher.
            (options.publishingID, options.isDeadLetter) = (id, false)
        } else if var number = deadLetter.identity {
            if gateway.planted(.lettersRenumbered) { number &+= item.deadLetter.source.session.number << 20 }
            options.publishingID = PublishingID(publisher: item.deadLetter.source.publisherID, number: number)
            let source = item.deadLetter.source
            floor = source.floor.latest
            if gateway.node.topology.isEnabled(.settledDeadLetters), !gateway.planted(.gapsNotClosed),
                let settled = source.floor.takeReport(for: group, of: source.publisherID)
            {
                target.closeGaps(settled)
            }
        }
        // A message from the delay queue must not replace a newer job with the same key.
        let checksKey = !routed.isDeadLetter && !gateway.node.topology.replacesJobs(in: group)
        let size = routed.bodyLength
        let isSent = routed.withParts(of: deadLetter.message) { head, body in
            target.publish(head, body, options, checksKey: checksKey, floor: floor, trace: item.trace) {
                [self] outcome in
                handleAnswer(item, size: size, outcome)
            }
        }
        guard isSent else {
            fetchedBytes -= item.fetchedSize
            return handleRefusal(item.deadLetter, size: size)
        }
        if inFlight.isEmpty { lastUse = gateway.now }
        inFlight.append(item)
    }

    private func handleAnswer(_ item: Item, size: Int, _ outcome: PublishOutcome) {
        precondition(!inFlight.isEmpty, "each letter in flight is answered once")
        invariant(
            inFlight.first?.deadLetter.number == item.deadLetter.number, "dead letters are answered in the order sent")
        invariant(fetchedBytes >= item.fetchedSize, "a fetched dead letter is counted until it is answered")
        inFlight.popFirst()
        fetchedBytes -= item.fetchedSize
        lastUse = gateway.now
        let (source, isStored) = (item.deadLetter.source, outcome == .stored)
        if outcome == .refused(.unavailable) {
            source.idle.doubt(item.deadLetter.number, at: group)
            source.floor.invalidate()
        } else if !isStored && canEverFit(size) {
            source.idle.noteRefusal(by: group, waiting: source.backlog.waiting)
        }
        if isStored || gateway.planted(.refusedLetterSettled) {
            window = min(window + 1, DeadLetterOutbox.windowLimit)
            backoff = DeadLetterOutbox.backoff.lowerBound
            publisher.stored(item.deadLetter, by: group)
        } else if canEverFit(size) {
            handleRefusal(item.deadLetter, size: size)
        } else {
            publisher.rejected(item.deadLetter, by: group)
        }
        if inFlight.isEmpty {
            isHalted = false
            isStalled = false
            stalledBytes = 0
        }
        send()
        if item.fetchedSize > 0 && fetchedBytes == 0 || !isStored && inFlight.isEmpty {
            publisher.fetcher.run(for: publisher)
        }
    }

    private func handleRefusal(_ deadLetter: DeadLetterID, size: Int) {
        if !isHalted { backOff(size: size) }
        window = 1
        publisher.postpone(deadLetter, for: group)
        halt()
    }

    /// Returns the unsent dead letters to their sources' backlogs.
    private func halt() {
        isHalted = !inFlight.isEmpty
        while let item = waiting.popFirst() {
            fetchedBytes -= item.fetchedSize
            publisher.postpone(item.deadLetter, for: group)
        }
    }

    /// Every attempt writes the dead letter to the queue's log, so the maximum backoff grows with its size.
    private func backOff(size: Int) {
        nextAttempt = gateway.now + backoff
        let maxBackoff = DeadLetterOutbox.backoff.upperBound.nanoseconds * UInt64(min(max(size >> 20, 1), 8))
        backoff = min(backoff + backoff, Interval(nanoseconds: maxBackoff))
    }

    /// A dead letter that exceeds the queue's byte limit must not block later ones.
    private func canEverFit(_ size: Int) -> Bool {
        guard let record = gateway.node.topology.queue(group: group),
            case .int(let limit)? = gateway.effectiveArguments(of: record)["max-length-bytes"]
        else { return true }
        return size <= limit
    }
}
