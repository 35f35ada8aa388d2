import Primitives
import QuorumQueue
import Testing

/// A queue with a worker whose gateway, of release 0.5.0, has asked for a lookahead. A second session sends interfering
/// commands.
private struct MixedQueue {
    static let worker = ConsumerID(session: session(1), number: 1)

    var machine = QueueMachine()
    /// The batches that are not applied yet, with their senders.
    var unapplied: [(isWorker: Bool, commands: [Command])] = []
    /// The position of each message that the worker has got, by delivery number.
    var received: [UInt64: UInt64] = [:]
    var held: [UInt64] = []
    private var index: UInt64 = 0
    private var sequences: [UInt64] = [1, 1]

    init(prefetch: UInt32) {
        unapplied = [(false, [.upgrade(8)])]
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
    }

    mutating func dropLastCommand() { sequences[unapplied.removeLast().isWorker ? 0 : 1] -= 1 }

    mutating func acknowledge() {
        let number = held.removeFirst()
        send(isWorker: true, .settle(consumer: 1, number...number))
    }

    mutating func commit(_ count: Int = .max) {
        index += 1
        var effects: [QueueEffect] = []
        machine.apply(entry(index, unapplied.prefix(count).flatMap(\.commands)), into: &effects)
        unapplied = Array(unapplied.dropFirst(count))
        for case .deliver(let delivery) in effects where delivery.consumer == Self.worker {
            receive(delivery)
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
            receive(delivery)
        }
        unapplied = unapplied.filter { !$0.isWorker } + unapplied.filter(\.isWorker)
        send(isWorker: true, .lookAhead(consumer: 1, 6))
    }

    private mutating func receive(_ delivery: Delivery) {
        for (number, ordinal) in zip(delivery.firstNumber..., delivery.ordinals) {
            let position = Position(index: delivery.index, ordinal: ordinal).rawValue
            if let previousPosition = received.updateValue(position, forKey: number) {
                #expect(previousPosition == position)
            } else {
                held.append(number)
            }
        }
    }
}

struct LookaheadTests {
    @Test func acknowledgementsOfAnOldLeadersDeliveriesApplyInOneEntry() {
        var queue = MixedQueue(prefetch: 1)
        for number in 1...7 as ClosedRange<UInt64> { queue.send(isWorker: true, .settle(consumer: 1, number...number)) }
        queue.commit()
        #expect(queue.held.last == 8 && queue.machine.messagesReady == 12 && queue.machine.messagesUnacknowledged == 1)
    }

    /// The new leader has sent nothing ahead, and may be the first to use a newer machine version.
    @Test(arguments: [8, 9] as [UInt32], [false, true])
    func workerGetsEveryReservedMessageOnceAndInOrder(version: UInt32, repeatsLookahead: Bool) throws {
        var queue = MixedQueue(prefetch: 1)
        try queue.changeLeader()
        if !repeatsLookahead { queue.dropLastCommand() }
        queue.unapplied.insert((false, [.upgrade(version)]), at: 0)
        #expect(queue.machine.messagesReservedAhead == 6)
        while !queue.held.isEmpty {
            #expect(queue.held.count == 1)
            queue.acknowledge()
            queue.commit()
        }
        let first = Position(index: LogIndex(1), ordinal: 0).rawValue
        #expect(queue.received.sorted { $0.key < $1.key }.map(\.value) == Array(first..<first + 20))
        #expect(queue.machine.isEmpty)
    }

    @Test func purgeDuringFailoverKeepsSpeculativelyDeliveredMessages() throws {
        var queue = MixedQueue(prefetch: 1)
        queue.acknowledge()
        queue.send(isWorker: false, .purge)
        try queue.changeLeader()
        queue.commit()
        #expect(queue.held == [2] && queue.machine.messagesReady == 5 && queue.machine.messagesUnacknowledged == 1)
    }

    @Test func reservedMessagesAreReadyAndKeepAQueueFromBeingDeletedAsEmpty() throws {
        var queue = MixedQueue(prefetch: 15)
        try queue.changeLeader()
        queue.unapplied = []
        queue.send(isWorker: false, .seal([.ifEmpty, .ignoringHeld]))
        queue.commit()
        #expect(
            queue.machine.messagesReservedAhead == 5 && queue.machine.messagesReady == 5 && !queue.machine.isSealed)
        let readyMessages = queue.machine.messages(.ready, after: MessageID(index: .zero, ordinal: 0), limit: 99)
        #expect(readyMessages.map(\.ordinals) == [15..<20] && readyMessages[0].isReserved)
    }

    @Test func moveSkipsReservedMessageWithoutReportingItGone() throws {
        var queue = MixedQueue(prefetch: 1)
        try queue.changeLeader()
        queue.unapplied = []
        let id = MessageID(index: LogIndex(1), ordinal: 1)
        queue.send(isWorker: false, .edit(MessageEdit(.beginMove(MoveOrder(destination: 9)), in: .ready, ids: [id])))
        queue.commit()
        #expect(queue.machine.outcomes(of: session(1, node: 2), after: 21).map(\.outcome) == [.edited(mask: 0)])
    }

    @Test func reservationOfLostWorkerDoesNotCountAsDeliveryAttempt() throws {
        var queue = MixedQueue(prefetch: 1)
        try queue.changeLeader()
        queue.unapplied = []
        queue.unapplied.append((false, [.upgrade(9), .gatewayUp(NodeID(1), Incarnation(2))]))
        queue.send(isWorker: false, .attach(consumer: 1, ConsumerOptions(prefetch: 7)))
        queue.commit()
        let deliveries = queue.machine.deliveries(to: ConsumerID(session: session(1, node: 2), number: 1), after: 1)
        #expect(deliveries.map(\.count) == [6])
        #expect(deliveries.allSatisfy { $0.deliveryRecord == DeliveryRecord(redelivered: true) })
    }
}
