public import Primitives
package import StreamLog

/// The replicated state machine of one queue. It applies committed log entries and returns their effects.
///
/// The same entries produce the same state and effects on every replica: nothing depends on a clock, randomness, hash
/// order or the host. `apply` never traps on a malformed entry; it ignores and counts the malformed parts.
///
/// Invariants: A message is staged, ready, delayed, a waiting dead letter, being moved, or held by one consumer.
/// A consumer gets no messages beyond its prefetch limit, not counting dead letters that cannot be forwarded. A
/// session's commands are applied exactly once and in order.
public struct QueueMachine: Sendable {
    let settings: QueueSettings
    /// The version of the state machine's behaviour, which the leader raises once all nodes support a newer one.
    public internal(set) var version: UInt32 {
        didSet { backlog.ready.dueMessagesKeepLogOrder = behaviour.ordersDueMessagesByAge }
    }
    package var behaviour: QueueBehaviour { QueueBehaviour(version) }
    public internal(set) var appliedIndex = LogIndex.zero
    /// The highest timestamp of any applied entry. It never decreases.
    public internal(set) var time = WallTime.zero
    /// The milliseconds by which `time` is ahead of the cluster's clock, as a leader last reported. At most `time`.
    public internal(set) var clockLead: UInt64 = 0
    /// The number of malformed entry parts that were ignored. It is 0 unless an entry was proposed without validation.
    public internal(set) var ignoredCount: UInt64 = 0

    /// Whether the queue ignores new session commands and waits for the metadata group to delete it.
    public internal(set) var isSealed = false
    public internal(set) var rules = QueueRules()
    /// The index in the cluster's metadata log at which the queue's arguments and policies were read.
    var rulesIndex = LogIndex.zero

    package internal(set) var backlog = Backlog()
    var publishers = Publishers()
    var deadLetterNumbers = DeadLetterNumbers()
    var rotation = ConsumerRotation()
    /// The open client sessions, by ascending ID.
    var sessions: [Session] = []
    /// All consumers. A consumer's index here, its *slot*, is stable until it is freed, but differs between replicas.
    var consumers: [Consumer] = []
    var freeSlots: [UInt32] = []
    /// The transactions that wait for their commits, by ascending session ID.
    var stagedTransactions: [StagedTransaction] = []
    /// The highest session ID opened by each sender, sorted. With `nodes`, it keeps a late `open` from being applied.
    var gateways: [GatewayRecord] = []
    var nodes: [NodeRecord] = []
    var unsettledCount = 0
    /// The number of consumers, including detached ones that hold messages, but no `basic.get` pseudo-consumers.
    var registeredConsumerCount = 0
    var attachedConsumerCount = 0
    /// Before `QueueBehaviour.snapshotsAbandonment`, replicas can disagree on this while there is no consumer.
    var hasHadConsumer = false
    /// Message counters since this instance was created. Not replicated.
    public internal(set) var traffic = QueueTraffic()
    var exclusiveSlot: Int?
    var deadLetterSlot: Int?
    var activeSlot: Int?

    var scratch = Scratch()
    /// The stream state, if this is a stream or a queue that has ever archived acknowledged messages in one.
    package internal(set) var stream: StreamState?
    /// The bug that the simulator injects; not replicated. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    /// Reusable buffers, which are not part of the replicated state.
    struct Scratch: Sendable {
        /// The sessions with commands in the log entry being applied, in order of appearance; empty between entries.
        var pendingConfirmations: [(session: SessionID, through: UInt64)] = []
        /// The messages that the current command is about to requeue; empty between commands.
        var runsToRequeue: [MessageRun] = []
        /// The messages of lost consumers that are about to be requeued as failed deliveries; empty between commands.
        var failedRunsToRequeue: [MessageRun] = []
        /// The delivery number of the last recalled dead letter, at which the search for the next one begins.
        var lastRecalled: UInt64 = 0
    }

    /// The highest session ID that a gateway (an event loop that serves clients) has opened.
    struct GatewayRecord: Sendable {
        let id: GatewayID
        var incarnation: Incarnation
        var number: UInt64
    }

    /// The newest known incarnation (start count) of a node.
    struct NodeRecord: Sendable {
        let id: NodeID
        var incarnation: Incarnation
    }

    /// The context for applying the commands that follow one session header.
    struct CommandContext {
        let id: SessionID
        /// The session's index in `sessions`; nil unless it is open.
        var sessionIndex: Int?
        /// The sequence number of the session's next command.
        var sequence: UInt64
        /// Whether the session's remaining commands, up to the next session header, are ignored.
        var isRefused = false
        /// The mean body length of the log entry's messages; nil if each message counts with its own length.
        var meanLength: UInt32?
    }

    public init(settings: QueueSettings = QueueSettings()) {
        self.settings = settings
        self.version = settings.version
        backlog.ready.dueMessagesKeepLogOrder = behaviour.ordersDueMessagesByAge
    }

    /// Applies a committed entry and appends the effects for the leader to perform. Entries must arrive in log order.
    ///
    /// At the end of the entry, the machine delivers messages and only then enforces TTLs and length limits, so that
    /// batching drops no message that a consumer could take. From version 2 it also does this before each command whose
    /// result depends on it.
    public mutating func apply(_ entry: Entry, into effects: inout [QueueEffect]) {
        guard entry.index > appliedIndex && entry.index.rawValue < Position.indexLimit else {
            ignoredCount += 1
            return
        }
        appliedIndex = entry.index
        time = max(time, min(entry.header.timestamp, QueueMachine.maxTimestamp))
        stream?.begin(time: time, lead: clockLead, term: entry.term, version: version)
        guard entry.header.kind == .commands else {
            if behaviour.numbersDeadLetters { deadLetterNumbers.skip(at: entry, time: time) }
            if entry.header.kind == .noop { reserveLookaheadMessages() }
            return
        }
        invariant(
            scratch.pendingConfirmations.isEmpty, "the previous entry has confirmed all of its sessions' commands")
        let formerlyActive = activeCreditConsumer
        processTimeouts()
        entry.headers.withUnsafeBytes { apply($0, of: entry, into: &effects) }
        for report in scratch.pendingConfirmations { effects.append(.applied(report.session, through: report.through)) }
        scratch.pendingConfirmations.removeAll(keepingCapacity: scratch.pendingConfirmations.capacity <= 64)
        if rotation.mayHaveOverdueSession { reclaimOverdueMessages(into: &effects) }
        deliverAndEnforceLimits(into: &effects)
        if deadLetterNumbers.next == 0 && behaviour.numbersDeadLetters { deadLetterNumbers.skip(at: entry, time: time) }
        while serveDeadLetters(into: &effects) { deliverAndEnforceLimits(into: &effects) }
        if isLimited || backlog.ready.hasGroups {
            scheduleNextTick()
        } else {
            rotation.throttle.wakeAt = MessageState.never
        }
        reportActiveConsumerChange(formerly: formerlyActive, into: &effects)
        precondition(scratch.runsToRequeue.isEmpty && scratch.failedRunsToRequeue.isEmpty, "messages were not requeued")
        precondition(unsettledCount >= 0, "more messages were settled than delivered")
        invariant(exclusiveSlot == nil || attachedConsumerCount == 1, "an exclusive consumer is the only one")
        invariant(activeSlot == nil || rules.singleActiveConsumer, "only that rule makes a single consumer active")
        invariant(
            deadLetterSlot != nil || backlog.deadLetters.blocked.count == 0,
            "only a forwarding consumer has blocked dead letters")
    }

    private mutating func deliverAndEnforceLimits(into effects: inout [QueueEffect]) {
        serve(into: &effects)
        expire()
        enforceLengthLimits()
    }

    /// Delivers messages and enforces TTLs and limits early, before a command such as `get` that must see the result.
    mutating func prepare(for command: Command, into effects: inout [QueueEffect]) {
        guard behaviour.servesBeforeQueries else { return }
        switch command {
        case .get, .take, .takeMore, .peek, .purge, .seal, .serve: deliverAndEnforceLimits(into: &effects)
        default: break
        }
    }

    private mutating func apply(_ headers: UnsafeRawBufferPointer, of entry: Entry, into effects: inout [QueueEffect]) {
        let bodiesLength = entry.header.bodiesLength
        var reader = CommandReader(headers)
        var context: CommandContext?
        var ordinal = 0
        var bodies = 0
        var meanLength: UInt32?
        while true {
            let command: Command
            let start = reader.offset
            do {
                guard let next = try reader.next() else { return }
                command = next
            } catch {
                ignoredCount += 1
                return
            }
            if case .session(let id, let first, let lowWater) = command {
                context = makeContext(id, first: first, lowWater: lowWater)
                context?.meanLength = meanLength
            } else if command.isLeaderOnly {
                context = nil
                apply(leaderCommand: command, of: entry, into: &effects)
            } else {
                let firstOrdinal = ordinal
                if case .enqueue(let run) = command {
                    // If one command has all of the entry's bodies, its length is the mean, so skip the extra pass.
                    if ordinal == 0 && run.bodiesLength < bodiesLength {
                        meanLength = QueueMachine.meanLength(in: headers)
                        context?.meanLength = meanLength
                    }
                    ordinal += run.count
                    bodies += run.bodiesLength
                    guard ordinal <= EntryHeader.commandLimit && bodies <= bodiesLength else {
                        ignoredCount += 1
                        return
                    }
                }
                let location = (ordinal: firstOrdinal, bodiesEnd: bodies, header: start..<reader.offset)
                if context?.apply(command, at: location, of: entry, to: &self, into: &effects) == nil {
                    ignoredCount += 1
                }
            }
        }
    }

    /// The rounded mean body length in a log entry, which stands in for each message's size. Nil if lengths differ by
    /// more than a factor of two: the queue's byte count would be far too high after the long messages were consumed.
    private static func meanLength(in headers: UnsafeRawBufferPointer) -> UInt32? {
        var reader = CommandReader(headers)
        var bytes = 0
        var count = 0
        var shortest = Int.max
        var longest = 0
        while count < EntryHeader.commandLimit, let command = try? reader.next() {
            guard case .enqueue(let run) = command else { continue }
            bytes += run.count * run.countedLength
            count += run.count
            shortest = min(shortest, run.countedLength)
            longest = max(longest, run.countedLength)
        }
        return count == 0 || longest > 2 * shortest ? nil : UInt32(clamping: (bytes + count / 2) / count)
    }

    private mutating func makeContext(_ id: SessionID, first: UInt64, lowWater: UInt64) -> CommandContext {
        let sessionIndex = sessionIndex(of: id)
        let isKnown = sessionIndex < sessions.count && sessions[sessionIndex].id == id
        if isKnown { sessions[sessionIndex].raiseLowWater(to: lowWater) }
        return CommandContext(id: id, sessionIndex: isKnown ? sessionIndex : nil, sequence: first)
    }

    /// Returns the session's index in `sessions`, or its insertion point.
    func sessionIndex(of id: SessionID) -> Int {
        sessions.indices.partitioningIndex { sessions[$0].id >= id }
    }

    /// Delivers ready messages to eligible consumers. The only consumer at a priority gets many messages at once.
    /// Several consumers at the same priority get one message each, round-robin.
    mutating func serve(into effects: inout [QueueEffect]) {
        if rules.singleActiveConsumer { return serveSingleActiveConsumer(into: &effects) }
        var maxUnsettled = backlog.delayed.backOffCount == 0 ? Int.max : unsettledCount + creditDuringBackOff
        if isLimited { maxUnsettled = min(maxUnsettled, unsettledCount + deliveryAllowance) }
        while hasMessage(), unsettledCount < maxUnsettled, let next = rotation.popFirst(planted) {
            let slot = Int(next.slot)
            guard consumers[slot].isEligible else {
                consumers[slot].isQueued = false
                continue
            }
            let limit = next.isAlone ? min(consumers[slot].credit, maxUnsettled - unsettledCount) : 1
            assign(to: slot, limit: limit, into: &effects)
            if consumers[slot].credit > 0 {
                rotation.append(next.slot, priority: consumers[slot].options.priority)
            } else {
                consumers[slot].isQueued = false
            }
        }
    }

    /// Removes the messages that expired before the current time, then returns whether any can be delivered.
    mutating func hasMessage() -> Bool {
        if backlog.ready.expiringCount > 0 { expire(before: time.milliseconds) }
        return backlog.ready.hasDeliverable
    }

    /// Delivers up to `limit` consecutive ready messages of one log entry to a consumer.
    mutating func assign(to slot: Int, limit: Int, into effects: inout [QueueEffect]) {
        invariant(
            consumers[slot].id.number == 0 || consumers[slot].isEligible && limit <= consumers[slot].credit,
            "a consumer gets messages only while it is reachable and has credit")
        guard var run = backlog.ready.assign(limit: limit) else { return }
        if run.state.losses > 0 { run = isolateIfPoisonous(run, at: slot) }
        if rules.limits.rate != 0, let rateLimit = rules.limits.queueRateLimit,
            !(run.state.redelivered && planted(.redeliveriesAreFree))
        {
            rotation.throttle.bucket.spend(Int(run.count), at: time.milliseconds, rateLimit)
        }
        recordDelivery(run, to: slot, into: &effects)
    }

    mutating func recordDelivery(_ messages: MessageRun, to slot: Int, into effects: inout [QueueEffect]) {
        invariant(!consumers[slot].isGone && messages.count > 0, "a delivery has a consumer and a message")
        invariant(
            (messages.state.death != nil) == (slot == deadLetterSlot),
            "the forwarding consumer gets all dead letters and nothing else")
        let run = UnsettledRun(number: consumers[slot].nextNumber, messages: messages)
        consumers[slot].nextNumber += UInt64(run.count)
        consumers[slot].unsettled.append(run)
        unsettledCount += Int(run.count)
        if slot != deadLetterSlot {
            if backlog.jobs.count > 0 && !planted(.deliveryKeepsKey) {
                backlog.jobs.endWaiting(of: messages, remembering: true)
            }
            if let reservingSlot = rotation.reservingSlot { consumers[reservingSlot].lookahead.hasLaterDelivery = true }
            traffic.delivered += UInt64(run.count)
            if consumers[slot].options.autoAck { traffic.toAutoAckConsumers += UInt64(run.count) }
            if messages.state.redelivered { traffic.redelivered += UInt64(run.count) }
        }
        let delivery = consumers[slot].delivery(of: run)
        if messages.state.group == 0 { effects.append(.deliver(delivery)) } else { effects.append(merging: delivery) }
    }
}
