import Primitives

/// The messages that a link has received and not yet acknowledged at its source, in the order of their delivery.
///
/// Messages are sent in order and acknowledged in order. After a refusal nothing more is sent until the link starts a
/// new round, which begins again with the oldest message that is not confirmed, one message at a time at first.
package struct TransferWindow {
    private enum State { case waiting, sent, confirmed }

    private struct Slot {
        var state: State
        var wasSent = false
    }

    private var messages = Ring<LinkMessage>()
    private var slots = Ring<Slot>()
    /// The sequence number of the first message. The numbers count all messages of the link.
    private var firstSequence = 0
    /// No message before this number is waiting.
    private var cursor = 0
    /// The sequence numbers of the publishes from `firstTag` on; -1 for one that is answered.
    private var publishes = Ring<Int>()
    private var firstTag: UInt64 = 1
    private var sendLimit = Int.max
    /// No message from this number on may be sent.
    private var admittedEnd = Int.max

    /// The publishes that the target has not answered.
    package private(set) var inFlight = 0
    package private(set) var isRefused = false
    package private(set) var bytes = 0
    /// The messages in the window that the target has not confirmed.
    package private(set) var pending = 0
    /// The messages that the target has confirmed.
    package private(set) var forwarded: UInt64 = 0

    package init() {}

    package var count: Int { messages.count }
    package var isEmpty: Bool { messages.isEmpty }
    private var end: Int { firstSequence + messages.count }

    package mutating func append(_ message: LinkMessage) {
        messages.append(message)
        slots.append(Slot(state: message.isDropped ? .confirmed : .waiting))
        bytes += message.size
        if !message.isDropped { pending += 1 }
    }

    /// Moves to the next message to publish, and returns whether there is one that may be sent now.
    mutating func findNext() -> Bool {
        guard !isRefused, inFlight < sendLimit else { return false }
        while cursor < end && slots[cursor - firstSequence].state != .waiting { cursor += 1 }
        return cursor < min(end, admittedEnd)
    }

    /// Allows sending only the messages before the first unconfirmed one that fails a test. Each is tested once.
    ///
    /// - Parameter again: whether to test those too that have passed already.
    package mutating func admit(again: Bool, while passes: (LinkMessage) -> Bool) {
        admittedEnd = again || admittedEnd == .max ? firstSequence : max(admittedEnd, firstSequence)
        while admittedEnd < end
            && (slots[admittedEnd - firstSequence].state == .confirmed || passes(messages[admittedEnd - firstSequence]))
        {
            admittedEnd += 1
        }
    }

    /// Whether the first message that is not admitted is still to be confirmed.
    var isHoldingBack: Bool {
        (firstSequence..<end).contains(admittedEnd) && slots[admittedEnd - firstSequence].state != .confirmed
    }

    package mutating func admitAll() { admittedEnd = .max }

    /// The message with which a round after a refusal begins.
    var firstUnconfirmed: LinkMessage? {
        (0..<slots.count).first { slots[$0].state != .confirmed }.map { messages[$0] }
    }

    var nextSize: Int { messages[cursor - firstSequence].size }

    /// Returns the next message to publish, and whether the target may have it already.
    package mutating func takeNext() -> (message: LinkMessage, mayRepeat: Bool)? {
        guard findNext() else { return nil }
        let index = cursor - firstSequence
        let message = messages[index]
        let wasSent = slots[index].wasSent
        slots[index].state = .sent
        slots[index].wasSent = true
        publishes.append(cursor)
        inFlight += 1
        return (message, wasSent || message.isRedelivered || message.mayBeStored)
    }

    /// Handles the target's answer to a range of publishes. Tags that are answered already are ignored, and so is a
    /// range that goes beyond the last publish.
    package mutating func answer(tags: ClosedRange<UInt64>, isAck: Bool) {
        guard tags.upperBound >= firstTag, tags.upperBound - firstTag < UInt64(publishes.count) else { return }
        let (first, last) = (Int(max(tags.lowerBound, firstTag) - firstTag), Int(tags.upperBound - firstTag))
        for index in first...last where publishes[index] >= 0 {
            // A message before `firstSequence` came from a source connection that is gone.
            if publishes[index] >= firstSequence { recordAnswer(publishes[index] - firstSequence, isAck: isAck) }
            publishes[index] = -1
            inFlight -= 1
            if !isAck { isRefused = true } else if sendLimit < .max { sendLimit += 1 }
        }
        while publishes.first == -1 {
            publishes.popFirst()
            firstTag += 1
        }
    }

    private mutating func recordAnswer(_ index: Int, isAck: Bool) {
        slots[index].state = isAck ? .confirmed : .waiting
        guard isAck else { return }
        pending -= 1
        forwarded += 1
    }

    /// Removes the messages that can be acknowledged, and returns the last one's delivery tag and how many of them
    /// were first deliveries. Kept messages are removed without a result.
    package mutating func takeAcknowledgement() -> (tag: UInt64, count: Int, firstDeliveries: Int)? {
        var count = 0
        while count < slots.count && slots[count].state == .confirmed { count += 1 }
        var tag: UInt64 = 0
        var firstDeliveries: Int = 0
        for _ in 0..<count {
            guard let message = messages.popFirst() else { break }
            slots.popFirst()
            tag = message.deliveryTag
            bytes -= message.size
            if !message.isRedelivered { firstDeliveries += 1 }
        }
        firstSequence += count
        cursor = max(cursor, firstSequence)
        return tag == 0 ? nil : (tag, count, firstDeliveries)
    }

    /// Starts a round after a refusal. No publish may be in flight.
    package mutating func retry() {
        precondition(inFlight == 0)
        rewind()
        sendLimit = 1
    }

    /// Starts a round on a new connection to the target. Its publish tags count from 1.
    package mutating func resetTarget() {
        publishes = Ring()
        firstTag = 1
        inFlight = 0
        sendLimit = .max
        rewind()
    }

    private mutating func rewind() {
        isRefused = false
        cursor = firstSequence
        for index in 0..<slots.count where slots[index].state == .sent { slots[index].state = .waiting }
    }

    /// Drops all messages, because the source has lost the link's connection and will deliver them again.
    package mutating func resetSource() {
        firstSequence = end
        cursor = firstSequence
        messages = Ring()
        slots = Ring()
        bytes = 0
        pending = 0
    }

    /// As `resetSource`, but keeps the oldest unconfirmed message, and those that were redeliveries, because this
    /// failure may have taken them over the source's delivery limit.
    package mutating func resetSourceKeepingAtRisk() {
        var keptMessages: [LinkMessage] = []
        for index in 0..<slots.count where slots[index].state != .confirmed {
            if keptMessages.isEmpty || messages[index].isRedelivered { keptMessages.append(messages[index]) }
        }
        resetSource()
        for var message in keptMessages {
            message.deliveryTag = 0
            message.isRedelivered = true
            append(message)
        }
    }

    /// Whether the messages are from a source connection that is gone. No others are added until they have left.
    package var hasKeptMessages: Bool { messages.first?.isKept == true }
}
