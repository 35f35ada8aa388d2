import Messages
import Primitives
import QuorumQueue
import Topology

/// The routed dead letters for one target queue. It sends them in order, and only as fast as the queue takes them.
///
/// After a refusal it waits and then offers a single letter. Each letter that the queue stores lets one more be in
/// flight. A full queue therefore costs one log entry a second, however many letters wait for it.
final class DeadLetterOutbox {
    /// A letter that this queue is to get.
    private struct Item {
        let letter: DeadLetterID
        /// The letter's trace, until it has been sent once.
        var trace: String?
    }

    /// The most letters in flight.
    private static let windowLimit = 1_024
    /// The wait after a refusal doubles within this range.
    private static let backoff = Interval.milliseconds(50)...Interval.milliseconds(950)

    private let group: GroupID
    private unowned let publisher: DeadLetterPublisher
    private var broker: BrokerLoop { publisher.broker }

    private var waiting = Ring<Item>()
    /// Refused letters, in order. They go back to the front of `waiting` when nothing is in flight any more.
    private var refused: [Item] = []
    private var inFlight = 0
    private var window = DeadLetterOutbox.windowLimit
    private var backoff = DeadLetterOutbox.backoff.lowerBound
    /// Nothing is sent before this time.
    private var nextOffer = Instant.zero
    /// The generation of the topology by which the oldest letter here may have been routed.
    private var routedIn: UInt64 = 0
    private var lastUse: Instant

    init(_ group: GroupID, publisher: DeadLetterPublisher) {
        self.group = group
        self.publisher = publisher
        lastUse = publisher.broker.now
    }

    private var isEmpty: Bool { waiting.isEmpty && inFlight == 0 }

    /// Whether it has been empty for so long that its backoff may be forgotten.
    func isIdle(_ now: Instant) -> Bool { isEmpty && now - lastUse >= PublishTargets.idleLimit }

    /// Adds a letter. The publisher gets exactly one answer for it, unless the letter's source ends.
    func add(_ letter: DeadLetterID, trace: String?) {
        if isEmpty { routedIn = broker.node.topology.generation }
        lastUse = broker.now
        waiting.append(Item(letter: letter, trace: trace))
        send()
    }

    /// Sends as many letters as the window and the queue's client allow.
    func send() {
        while refused.isEmpty, inFlight < window, broker.now >= nextOffer, let item = waiting.first {
            guard broker.node.topology.queue(group: group) != nil else { return recall() }
            let target = publisher.targets.target(group, broker)
            // One letter always goes, so that busy publishers cannot starve the dead letters.
            if inFlight > 0 && target.isBlocked { return }
            waiting.popFirst()
            send(item, to: target)
        }
    }

    private func send(_ item: Item, to target: PublishTarget) {
        guard let letter = item.letter.unsettled, let routed = letter.routed else { return }
        var options = PublishOptions(priority: routed.priority)
        options.isDeadLetter = broker.node.topology.isEnabled(.queueBacklogBytes)
        var head = EnvelopeHead()
        head.restore(routed.head, addressEnd: routed.addressEnd)
        let (id, size) = (item.letter, routed.bodyLength)
        let isSent = letter.message.withUnsafeBytes { message in
            let body = UnsafeRawBufferPointer(rebasing: message[(message.count - size)...])
            return target.publish(head, body, options, trace: item.trace) { [self] outcome in
                answered(id, size: size, isStored: outcome == .stored)
            }
        }
        if isSent { inFlight += 1 } else { publisher.routeAgain(id) }
    }

    private func answered(_ letter: DeadLetterID, size: Int, isStored: Bool) {
        precondition(inFlight > 0, "each letter in flight is answered once")
        inFlight -= 1
        lastUse = broker.now
        if isStored {
            window = min(window + 1, DeadLetterOutbox.windowLimit)
            backoff = DeadLetterOutbox.backoff.lowerBound
            publisher.answered(letter, by: group)
        } else if canEverFit(size) {
            if refused.isEmpty { backOff(size: size) }
            refused.append(Item(letter: letter))
        } else {
            publisher.notTaken(letter)
        }
        if inFlight == 0 && !refused.isEmpty {
            for item in refused.reversed() { waiting.prepend(item) }
            refused = []
            window = 1
        }
        send()
    }

    /// Every offer writes the letter to the queue's log, so the longest wait grows with the letter's size.
    private func backOff(size: Int) {
        nextOffer = broker.now + backoff
        let longest = DeadLetterOutbox.backoff.upperBound.nanoseconds * UInt64(min(max(size >> 20, 1), 8))
        backoff = min(backoff + backoff, Interval(nanoseconds: longest))
    }

    /// A letter that is larger than the queue's byte limit must not block those behind it.
    private func canEverFit(_ size: Int) -> Bool {
        let topology = broker.node.topology
        guard let record = topology.queue(group: group),
            case .int(let limit)? = topology.effectiveArguments(of: record)["max-length-bytes"]
        else { return true }
        return size <= limit
    }

    /// Has the waiting letters routed again if the queue is refusing them and the topology has changed.
    func recallIfOutdated() {
        if inFlight == 0 && routedIn != broker.node.topology.generation { recall() }
    }

    private func recall() {
        while let item = waiting.popFirst() { publisher.routeAgain(item.letter) }
    }
}
