package import AMQPClient
import NIOCore
package import Primitives

/// Publishes as fast as its window allows, or each message when it is due. It lives on its event loop.
package final class Publisher: @unchecked Sendable {
    package struct Options: Sendable {
        /// Indexes into the load's queues, which get messages in turn.
        package var queues: [Int]
        /// Messages per second; 0 is as fast as the window allows.
        package var rate: Double
        /// The maximum number of unconfirmed messages; 0 turns confirms off.
        package var window: Int
        /// The part of an interval by which the schedule is shifted, so that publishers take turns.
        package var phase = 0.0
        /// Messages that are overdue by more than this are left out; nil sends them all.
        package var catchUp: Interval?
        /// How long to pause after a refusal. Without it, no message is sent again, nor after a lost connection.
        package var resendDelay: Interval?
        /// The index of the load's body size.
        package var size = 0
        package var isMandatory = false
        var isPersistent = true
        var limit = UInt64.max
        /// Routes of AMQP 0-9-1 that replace the queues' own, and how a message picks one.
        package var routing: (routes: [PublishRoute], pick: @Sendable (Send) -> Int)?

        package init(queues: [Int], rate: Double, window: Int, resendDelay: Interval?) {
            (self.queues, self.rate, self.window, self.resendDelay) = (queues, rate, window, resendDelay)
        }
    }

    private struct Pending {
        let due: Instant
        let sentAt: Instant
        var isAnswered = false
    }

    /// The number of buffered bytes that triggers a flush within an event loop turn.
    private static let flushThreshold = 256 << 10
    /// The maximum number of messages per turn, so that a publisher without confirms cannot starve the event loop.
    private static let burstLimit = 1_024

    package let client: LoadClient
    package var options: Options
    /// Called for each confirmed message, with the times at which it was due, last sent and confirmed.
    package var onConfirm: (_ due: Instant, _ sentAt: Instant, _ now: Instant) -> Void = { _, _, _ in }
    /// Called after each batch of confirms, while `waitingSince` is still the start of the wait that it ends.
    package var onServed: (Instant) -> Void = { _ in }
    package var onLoss: () -> Void = {}
    /// Since when a message has been due or unconfirmed without any confirm.
    package private(set) var waitingSince: Instant?
    /// Whether the patience has ended a connection during that wait.
    package private(set) var hasGivenUp = false
    /// Why the broker blocks or refuses messages, if it has done so during that wait.
    package private(set) var obstacle: String?
    /// The number of distinct messages sent.
    package private(set) var count: UInt64 = 0
    package private(set) var refusals: UInt64 = 0
    package private(set) var blockedCount = 0
    /// The longest delay between a message's due time and its first write.
    private(set) var longestLag = Interval.zero

    private let load: Load
    private let body: MessageBody
    private let buffer: UnsafeMutableRawBufferPointer
    /// The number of the connection in the ledger, and that of its next send.
    private var number: UInt32?
    private var nextSequence: UInt64 = 0
    /// The latest sends, back to the oldest that has no answer.
    private var pending = Ring<Pending>()
    private var unanswered = 0
    /// The due times of the messages that have to be sent again.
    private var toResend = Ring<Instant>()
    private var nextRoute = 0
    /// The due time of the next message in nanoseconds; nil unless the publisher is running.
    private var nextDue: Double?
    private var extraMessages: UInt64 = 0
    private var lastAnswer = Instant.zero
    private var resumeAt = Instant.zero
    private var isBlocked = false
    private var isScheduled = false

    package init(_ plan: ClientPlan, _ options: Options, of load: Load) {
        (self.options, self.load, body, buffer) = (options, load, load.bodies[options.size], load.buffers[options.size])
        client = LoadClient(plan, of: load, on: load.publisherLoop)
        let destinations = Destinations(
            queues: options.queues.map { load.queues[$0] }, routes: options.routing?.routes,
            isPersistent: options.isPersistent, isMandatory: options.isMandatory, hasConfirms: options.window > 0)
        client.observe = { [self] in observe($0) }
        client.prepare = { try await $0.prepare(destinations) }
        client.onReady = { [self] in resume() }
        client.onLoss = { [self] _ in abandonConnection() }
        client.onTick = { [self] in tick() }
    }

    package var unconfirmedCount: Int { unanswered + toResend.count }
    /// Whether the publisher has nothing left to send, and waits for no confirm.
    package var isDone: Bool {
        (nextDue == nil || count == options.limit) && extraMessages == 0 && unconfirmedCount == 0
    }

    package func begin(at start: Instant = .now()) {
        nextDue = Double(start.nanoseconds) + (options.rate > 0 ? options.phase * 1e9 / options.rate : 0)
        publish()
    }

    /// Sends no new messages. Unconfirmed ones are still resent.
    package func stop() { (nextDue, extraMessages) = (nil, 0) }

    /// Sends this many messages at once, whether or not the publisher is running.
    package func burst(_ count: Int) {
        extraMessages += UInt64(count)
        publish()
    }

    /// Whether the broker recognizes a message that is sent again, so that it stays the same send.
    private var isDeduplicated: Bool {
        switch client.plan.wire {
        case .stream(let isNamed): isNamed
        case .mqtt: true
        default: false
        }
    }

    private func observe(_ connection: any LoadConnection) {
        connection.onConfirms = { [self] in answered($0, isAccepted: $1) }
        connection.onWritable = { [self] in publish() }
        connection.onBlocked = { [self] reason in
            (isBlocked, lastAnswer) = (reason != nil, .now())
            if let reason { (obstacle, blockedCount) = ("the broker blocked publishers: \(reason)", blockedCount + 1) }
        }
        connection.onReturn = { [self] body in
            guard let stamp = body.withUnsafeBytes(load.stamp), stamp.publisher == self.number else { return }
            client.lacksQueue = true
            answered(stamp.sequence + 1...stamp.sequence + 1, isAccepted: false)
        }
    }

    private func resume() {
        guard let connection = client.connection else { return }
        let number = number ?? load.openConnection(to: options.queues.count == 1 ? options.queues[0] : nil)
        (self.number, lastAnswer) = (number, .now())
        // An MQTT session resends by itself.
        if case .stream = client.plan.wire {
            for (sequence, send) in zip((nextSequence - UInt64(pending.count))..., pending) {
                write(Send(connection: number, sequence: sequence), due: send.due, to: connection)
            }
            load.record(.sent(number, end: nextSequence, messages: 0, resends: UInt64(pending.count)))
        }
        publish()
    }

    private func abandonConnection() {
        isBlocked = false
        onLoss()
        guard !isDeduplicated, let number = number.take() else { return }
        load.record(.closed(number, isResent: options.resendDelay != nil))
        while let send = pending.popLast() {
            if !send.isAnswered && options.resendDelay != nil { toResend.prepend(send.due) }
        }
        (unanswered, nextSequence) = (0, 0)
    }

    private func tick() {
        if let patience = client.plan.patience, client.isReady, unanswered > 0, !isBlocked,
            .now() - lastAnswer > patience
        {
            hasGivenUp = true
            client.drop("no confirm for \(patience.phrase)")
        }
        publish()
    }

    /// When the next new message is due; nil if there is none.
    private func dueTime(at now: Instant) -> Instant? {
        guard extraMessages == 0 else { return now }
        guard var due = nextDue, count < options.limit else { return nil }
        guard options.rate > 0 else { return now }
        if let catchUp = options.catchUp { due = max(due, Double(now.nanoseconds) - Double(catchUp.nanoseconds)) }
        nextDue = due
        return Instant(nanoseconds: UInt64(due))
    }

    private func publish() {
        var budget = Self.burstLimit
        // A flush may end the connection or call this method again, so each batch is recorded before it.
        while !client.isClosed, writeBatch(budget: &budget) { client.connection?.flush() }
    }

    /// Buffers the messages that are due, and returns whether they should be flushed at once.
    private func writeBatch(budget: inout Int) -> Bool {
        var now = Instant.now()
        if unanswered == 0 { lastAnswer = now }
        let (first, firstCount) = (nextSequence, count)
        var bufferedBytes = 0
        while bufferedBytes < Self.flushThreshold, let due = toResend.first ?? dueTime(at: now) {
            if due > now || (nextSequence - first) & 31 == 31 { now = .now() }
            guard max(due, resumeAt) <= now, budget > 0 else {
                schedule(at: max(due, resumeAt))
                break
            }
            if waitingSince == nil && options.window > 0 { waitingSince = now }
            guard client.isReady, let number, let connection = client.connection, hasCapacity,
                connection.isWritable(route: nextRoute)
            else { break }
            if toResend.popFirst() == nil { takeNewMessage(due: due, at: now) }
            write(Send(connection: number, sequence: nextSequence), due: due, to: connection)
            nextSequence += 1
            if options.window > 0 {
                pending.append(Pending(due: due, sentAt: now))
                unanswered += 1
            }
            (bufferedBytes, budget) = (bufferedBytes + body.size, budget - 1)
        }
        guard let number, nextSequence > first else { return false }
        let messages = count - firstCount
        load.record(.sent(number, end: nextSequence, messages: messages, resends: nextSequence - first - messages))
        // Without confirms, every message is expected to arrive.
        if options.window == 0 { load.record(.confirmed(number, first..<nextSequence, answered: 0, at: now)) }
        return options.rate > 0 || bufferedBytes >= Self.flushThreshold
    }

    private var hasCapacity: Bool {
        options.window == 0 || unanswered < options.window && pending.count < max(1_024, 8 * options.window)
    }

    private func takeNewMessage(due: Instant, at now: Instant) {
        count += 1
        longestLag = max(longestLag, now - due)
        if extraMessages > 0 { extraMessages -= 1 } else if options.rate > 0 { nextDue? += 1e9 / options.rate }
    }

    private func schedule(at time: Instant) {
        guard !exchange(&isScheduled, with: true) else { return }
        // A burst must not wait for the next message of a slow schedule.
        let deadline = min(time, .now() + .milliseconds(20))
        client.eventLoop.scheduleTask(deadline: .uptimeNanoseconds(deadline.nanoseconds)) { [self] in
            isScheduled = false
            publish()
        }
    }

    private func write(_ send: Send, due: Instant, to connection: any LoadConnection) {
        body.stamp(
            MessageStamp(run: load.run, publisher: send.connection, sequence: send.sequence, time: due), into: buffer)
        connection.publish(
            UnsafeRawBufferPointer(buffer), route: options.routing?.pick(send) ?? nextRoute,
            confirm: options.window > 0 ? send.sequence + 1 : nil)
        nextRoute = nextRoute + 1 == options.queues.count ? 0 : nextRoute + 1
    }

    private func answered(_ confirms: ClosedRange<UInt64>, isAccepted: Bool) {
        guard let number, confirms.lowerBound > 0, confirms.upperBound <= nextSequence else {
            return client.fail("the server confirmed message \(confirms.upperBound), which was not sent")
        }
        let (now, oldest) = (Instant.now(), nextSequence - UInt64(pending.count))
        lastAnswer = now
        // A returned message is confirmed too, and a deduplicated one may be confirmed twice.
        var accepted: [Range<UInt64>] = []
        for sequence in max(oldest, confirms.lowerBound - 1)..<max(oldest, confirms.upperBound) {
            let send = pending[Int(sequence - oldest)]
            guard !send.isAnswered else { continue }
            pending[Int(sequence - oldest)].isAnswered = true
            unanswered -= 1
            guard isAccepted else {
                (refusals, obstacle) = (refusals + 1, "the broker refused messages")
                if let delay = options.resendDelay { toResend.append(send.due); resumeAt = now + delay }
                continue
            }
            let start = accepted.last?.upperBound == sequence ? accepted.removeLast().lowerBound : sequence
            accepted.append(start..<sequence + 1)
            onConfirm(send.due, send.sentAt, now)
        }
        while pending.first?.isAnswered == true { pending.popFirst() }
        for run in accepted {
            load.record(.confirmed(number, run, answered: nextSequence - UInt64(pending.count), at: now))
        }
        if !accepted.isEmpty {
            onServed(now)
            (waitingSince, hasGivenUp) = (unconfirmedCount > 0 ? now : nil, false)
            if !isBlocked { obstacle = nil }
        }
        publish()
    }
}
