import Primitives
import QuorumQueue
import Testing

/// An entry of a queue's log with these commands; the bodies of enqueues are filled with their ordinal.
func entry(_ index: UInt64, _ commands: [Command]) -> Entry {
    var encoder = CommandEncoder()
    for command in commands { encoder.add(command) }
    return entry(index, encoder.take())
}

func entry(_ index: UInt64, _ batch: CommandBatch) -> Entry {
    batch.headers.withUnsafeBytes { headers in
        batch.bodies.withUnsafeBytes { bodies in
            Entry(
                kind: .commands, group: GroupID(7), index: LogIndex(index), term: Term(1),
                timestamp: WallTime(milliseconds: index), headers: headers, bodies: bodies)
        }
    }
}

extension CommandEncoder {
    mutating func add(_ command: Command) {
        switch command {
        case .session(let id, let first, let lowWater): session(id, firstSequence: first, lowWater: lowWater)
        case .open: open()
        case .close: close()
        case .enqueue(let run):
            for _ in 0..<run.count {
                let ordinal = UInt8(truncatingIfNeeded: commandCount)
                enqueue(run.options, length: run.length) { body in
                    for at in body.indices { body[at] = ordinal }
                }
            }
        case .attach(let consumer, let options): attach(consumer: consumer, options: options)
        case .detach(let consumer): detach(consumer: consumer)
        case .setPrefetch(let consumer, let prefetch): setPrefetch(consumer: consumer, prefetch)
        case .settle(let consumer, let numbers): settle(consumer: consumer, numbers)
        case .return(let consumer, let numbers, let reason): self.return(consumer: consumer, numbers, reason)
        case .discard(let consumer, let numbers): discard(consumer: consumer, numbers)
        case .get(let autoAck): get(autoAck: autoAck)
        case .purge: perform(.purge)
        case .gatewayDown(let node): gatewayDown(node)
        case .gatewayUp(let node, let incarnation): gatewayUp(node, incarnation)
        case .gatewayExpired(let node): gatewayExpired(node)
        case .holdsReclaimed(let consumer, let last, let count):
            holdsReclaimed(consumer: consumer, through: last, count: count)
        case .gatewayOverdue(let node): gatewayOverdue(node)
        case .detachUnknown(let consumer): detachUnknown(consumer)
        case .tick: tick()
        case .configure(let rules, let index): configure(rules, asOf: index)
        case .upgrade(let version): upgrade(to: version)
        case .seal(let conditions): seal(conditions)
        case .sealUnused: sealUnused()
        case .setClockLead(let milliseconds): setClockLead(milliseconds)
        case .forgetKeys(let count): forgetKeys(keeping: count)
        case .stream(let embedded), .leaderStream(let embedded):
            stream(embedded.command, isLeaderOnly: command.isLeaderOnly)
        case .link(let round): link(round)
        case .credit(let consumer, let limit, let drains): credit(consumer: consumer, limit: limit, drains: drains)
        case .annotate(let consumer, let numbers, let annotations): annotate(consumer: consumer, numbers, annotations)
        case .postpone(let consumer, let numbers, let reason, let time):
            postpone(consumer: consumer, numbers, reason, until: time)
        case .blocked(let consumer, let letters): blocked(consumer: consumer, letters)
        case .reread(let consumer, let numbers, let first): reread(consumer: consumer, numbers, numberedFrom: first)
        case .edit(let change): edit(change)
        case .cancelJob(let key): cancelJob(key)
        case .transactionPart(let announced): transactionPart(announced)
        case .lookAhead(let consumer, let limit): lookAhead(consumer: consumer, limit)
        case .stageSettlements: stageSettlements()
        case .commit(let messages): commit(messages: messages)
        case .readFloor: readFloor()
        case .markIdle(let consumer, let numbers): markIdle(consumer: consumer, numbers)
        case .readNextNumber: readNextNumber()
        case .closeGaps(let settled): closeGaps(settled)
        case .forgetGaps(let count): forgetGaps(keeping: count)
        case .take: takeMessage()
        case .takeMore(let length): takeMessage(afterAtMost: length)
        case .pause(let time): pause(until: time)
        case .serve: serve()
        case .peek(let skipped, let count): peek(skipped: skipped, count: count)
        case .reviveDeadLetters: perform(.reviveDeadLetters)
        case .purgeDeadLetters: perform(.purgeDeadLetters)
        }
    }
}

extension Command {
    static func enqueue(_ count: Int, length: Int = 3, _ options: PublishOptions = PublishOptions()) -> Command {
        .enqueue(EnqueueRun(count: count, length: length, options: options, checksumsOffset: 0))
    }
    static func session(_ id: SessionID, _ first: UInt64) -> Command { .session(id, firstSequence: first, lowWater: 0) }
}

func session(_ number: UInt64, node: UInt16 = 1, shard: UInt16 = 0, incarnation: UInt32 = 1) -> SessionID {
    SessionID(
        gateway: GatewayID(node: NodeID(node), loop: shard), incarnation: Incarnation(incarnation), number: number)
}

/// A `QueueMachine` that the test drives directly. Each call applies one entry and returns its effects.
struct QueueHarness {
    var machine: QueueMachine
    var index: UInt64 = 0

    init(settings: QueueSettings = QueueSettings()) { machine = QueueMachine(settings: settings) }

    mutating func apply(_ commands: Command...) -> [QueueEffect] {
        index += 1
        var effects: [QueueEffect] = []
        machine.apply(entry(index, commands), into: &effects)
        return effects
    }

    /// The delivery of messages `ordinals` of entry `index`, which came back `acquired` times and failed `failed`
    /// times.
    static func delivery(
        _ consumer: ConsumerID, _ number: UInt64, index: UInt64, _ ordinals: ClosedRange<UInt16>,
        acquired: UInt32 = 0, failed: UInt32 = 0, death: DeathReason? = nil
    ) -> QueueEffect {
        .deliver(
            Delivery(
                consumer: consumer, firstNumber: number, index: LogIndex(index), firstOrdinal: ordinals.lowerBound,
                count: UInt16(ordinals.count),
                deliveryRecord: DeliveryRecord(
                    deliveryCount: failed, acquiredCount: acquired, redelivered: acquired > 0, death: death)))
    }
}
