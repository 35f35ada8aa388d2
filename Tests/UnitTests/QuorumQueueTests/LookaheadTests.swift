import Primitives
import QuorumQueue
import Testing

/// A leader that delivers to one worker speculatively, before the commit ("lookahead"). A second session sends
/// interfering commands.
private struct SendingLeader {
    static let worker = ConsumerID(session: session(1), number: 1)

    var machine = QueueMachine()
    /// The batches that are not applied yet, with their senders.
    var unapplied: [(isWorker: Bool, commands: [Command])] = []
    /// The position of each message that the worker has got, by delivery number.
    var received: [UInt64: UInt64] = [:]
    var held: [UInt64] = []
    /// The delivery numbers that are speculative and not yet confirmed by the log.
    var ahead: Set<UInt64> = []
    private var index: UInt64 = 0
    private var sequences: [UInt64] = [1, 1]

    init(prefetch: UInt32) {
        unapplied = [(false, [.upgrade(7)])]
        send(
            isWorker: true, .open, .attach(consumer: 1, ConsumerOptions(prefetch: prefetch)), .lookAhead(consumer: 1, 6)
        )
        send(isWorker: false, .open, .enqueue(20))
        commit(3)
    }

    mutating func send(isWorker: Bool, _ commands: Command...) {
        let sender = isWorker ? 0 : 1
        unapplied.append((isWorker, [.session(session(1, node: UInt16(sender + 1)), sequences[sender])] + commands))
        sequences[sender] += UInt64(commands.reduce(0) { $0 + $1.count })
        guard var forecast = DeliveryForecast(&machine) else { return }
        _ = unapplied.allSatisfy { forecast.add(entry(1, $0.commands).headers) }
        var deliveries: [Delivery] = []
        forecast.appendDeliveries(after: 0, to: &deliveries)
        for delivery in deliveries { receive(delivery, isAhead: true) }
    }

    mutating func acknowledge(at place: Int = 0) {
        let number = held.remove(at: place)
        send(isWorker: true, .settle(consumer: 1, number...number))
    }

    mutating func commit(_ count: Int = .max) {
        index += 1
        var effects: [QueueEffect] = []
        machine.apply(entry(index, unapplied.prefix(count).flatMap(\.commands)), into: &effects)
        unapplied = Array(unapplied.dropFirst(count))
        for case .deliver(let delivery) in effects where delivery.consumer == Self.worker {
            receive(delivery, isAhead: false)
        }
    }

    /// The new leader starts from a snapshot and receives the other session's commands first.
    mutating func changeLeader() throws {
        index += 1
        var effects: [QueueEffect] = []
        let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
        let first = Entry(
            kind: .noop, group: GroupID(7), index: LogIndex(index), term: Term(1),
            timestamp: WallTime(milliseconds: index),
            headers: nothing, bodies: nothing)
        machine.apply(first, into: &effects)
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        machine = try QueueMachine(snapshot: writer.take(), settings: QueueSettings())
        for delivery in machine.deliveries(to: Self.worker, after: received.keys.max() ?? 0) {
            receive(delivery, isAhead: false)
        }
        unapplied = unapplied.filter { !$0.isWorker } + unapplied.filter(\.isWorker)
        send(isWorker: true, .lookAhead(consumer: 1, 6))
    }

    private mutating func receive(_ delivery: Delivery, isAhead: Bool) {
        for (number, ordinal) in zip(delivery.firstNumber..., delivery.ordinals) {
            let position = Position(index: delivery.index, ordinal: ordinal).rawValue
            if isAhead { ahead.insert(number) } else { ahead.remove(number) }
            if let previousPosition = received.updateValue(position, forKey: number) {
                #expect(previousPosition == position)
            } else {
                held.append(number)
            }
        }
    }
}

struct LookaheadTests {
    @Test func speculativeDeliveriesStopAtLimitAndMessagesStayReady() {
        var leader = SendingLeader(prefetch: 1)
        while !leader.held.isEmpty { leader.acknowledge() }
        #expect(leader.received.count == 7 && leader.machine.messagesReady == 19)
        leader.commit()
        #expect(leader.held == [8] && leader.machine.messagesReady == 12)
    }

    @Test func purgeDuringFailoverKeepsSpeculativelyDeliveredMessages() throws {
        var leader = SendingLeader(prefetch: 1)
        leader.acknowledge()
        leader.send(isWorker: false, .purge)
        try leader.changeLeader()
        leader.commit()
        #expect(leader.held == [2] && leader.machine.messagesReady == 5 && leader.machine.messagesUnacknowledged == 1)
    }

    @Test func reservedMessagesAreReadyAndKeepAQueueFromBeingDeletedAsEmpty() throws {
        var leader = SendingLeader(prefetch: 15)
        try leader.changeLeader()
        leader.unapplied = []
        leader.send(isWorker: false, .seal([.ifEmpty, .ignoringHeld]))
        leader.commit()
        #expect(
            leader.machine.messagesReservedAhead == 5 && leader.machine.messagesReady == 5 && !leader.machine.isSealed)
        let readyMessages = leader.machine.messages(.ready, after: MessageID(index: .zero, ordinal: 0), limit: 99)
        #expect(readyMessages.map(\.ordinals) == [15..<20] && readyMessages[0].isReserved)
    }

    @Test func moveSkipsReservedMessageWithoutReportingItGone() throws {
        var leader = SendingLeader(prefetch: 1)
        try leader.changeLeader()
        leader.unapplied = []
        let id = MessageID(index: LogIndex(1), ordinal: 1)
        leader.send(isWorker: false, .edit(MessageEdit(.beginMove(MoveOrder(destination: 9)), in: .ready, ids: [id])))
        leader.commit()
        #expect(leader.machine.outcomes(of: session(1, node: 2), after: 21).map(\.outcome) == [.edited(mask: 0)])
    }

    @Test func reservationOfLostWorkerDoesNotCountAsDeliveryAttempt() throws {
        var leader = SendingLeader(prefetch: 1)
        try leader.changeLeader()
        leader.unapplied = []
        leader.unapplied.append((false, [.gatewayUp(NodeID(1), Incarnation(2))]))
        leader.send(isWorker: false, .attach(consumer: 1, ConsumerOptions(prefetch: 7)))
        leader.commit()
        let deliveries = leader.machine.deliveries(to: ConsumerID(session: session(1, node: 2), number: 1), after: 1)
        #expect(deliveries.map(\.count) == [6])
        #expect(deliveries.allSatisfy { $0.deliveryRecord == DeliveryRecord(redelivered: true) })
    }

    @Test func logMatchesSpeculativeDeliveriesAcrossLeaderChanges() throws {
        var changesWhileAhead = 0
        for seed in 1...400 as ClosedRange<UInt64> {
            var random = SeededRandom(seed: seed)
            let prefetch = 1 + UInt32(seed % 3)
            var leader = SendingLeader(prefetch: prefetch)
            for _ in 0..<120 {
                switch random.next(below: 30) {
                case 0..<18 where !leader.held.isEmpty:
                    leader.acknowledge(at: .random(in: leader.held.indices, using: &random))
                case 18 where !leader.held.isEmpty:
                    let number = leader.held.removeLast()
                    leader.send(isWorker: true, .return(consumer: 1, number...number, .unused))
                case 19:
                    changesWhileAhead += leader.ahead.isEmpty ? 0 : 1
                    try leader.changeLeader()
                case 20:
                    let disturbances: [Command] = [
                        .purge, .get(autoAck: false), .enqueue(1, PublishOptions(priority: 9)),
                        .peek(skipped: 0, count: 2),
                        .enqueue(1, PublishOptions(priority: 9, delay: 3)), .enqueue(2, PublishOptions(expiration: 4)),
                        .attach(consumer: 1, ConsumerOptions(prefetch: 1)), .detach(consumer: 1),
                        .return(consumer: 0, 1...99, .unused),
                    ]
                    leader.send(isWorker: false, disturbances[.random(in: disturbances.indices, using: &random)])
                case 21...24:
                    leader.send(isWorker: false, .enqueue(4, PublishOptions(priority: random.oneIn(4) ? 0 : nil)))
                default: leader.commit(.random(in: 1...10, using: &random))
                }
                try #require(leader.held.count <= prefetch, "seed \(seed)")
            }
            leader.commit()
            try #require(leader.ahead.isEmpty, "seed \(seed)")
        }
        #expect(changesWhileAhead > 100)
    }
}
