import Primitives
import QuorumQueue
import Testing

/// Random edits, jobs and deliveries, compared with a plain list of messages.
private struct EditedQueue {
    struct Message {
        var id: MessageID
        var place: MessageID
        var options: PublishOptions
        var length: Int
        var key: JobKey?
        var status: MessageStatus
        var isReserved = false
        var number: UInt64 = 0
    }

    var queue: LimitedQueue
    var random: SeededRandom
    let groups: UInt64
    var messages: [Message] = []

    init(seed: UInt64) throws {
        random = SeededRandom(seed: seed)
        groups = seed % 3
        queue = try LimitedQueue {
            ($0.deliveryLimit, $0.maxLengthBytes, $0.limits.grouping) = (0, 1 << 40, UInt32(seed % 3))
        }
    }

    mutating func step() throws {
        switch random.next(below: 10) {
        case 0: try publishBatches()
        case 1, 2: try publishJob()
        case 3, 4: try take()
        case 5, 6: try returnDelivery()
        default: try edit()
        }
        let hash = queue.machine.stateHash()
        let after = pick(from: messages)?.id ?? MessageID(rawValue: 0)
        let limit = 1 + Int(random.next(below: 50))
        for status in MessageStatus.allCases {
            let ids = messages.filter { $0.status == status }.map(\.id)
            try #require(queue.machine.messages(status, after: MessageID(rawValue: 0), limit: .max).ids == ids)
            try #require(queue.machine.count(of: status) == ids.count)
            let page = queue.machine.messages(status, after: after, limit: limit).ids
            try #require(page == Array(ids.filter { $0 > after }.prefix(limit)))
            try #require(queue.machine.messages(status, among: [after]).ids == ids.filter { $0 == after })
        }
        try #require(queue.machine.contents.readyBytes == ready.reduce(0) { $0 + $1.length })
        try #require(queue.machine.jobKeyCount == messages.count { $0.key != nil } && queue.machine.stateHash() == hash)
    }

    var ready: [Message] { messages.filter { $0.status == .ready && !$0.isReserved } }

    private mutating func pick<T>(from all: [T]) -> T? {
        all.isEmpty ? nil : all[Int(random.next(below: UInt64(all.count)))]
    }

    private mutating func randomOptions() -> PublishOptions {
        var options = PublishOptions(priority: random.oneIn(4) ? 9 : 4, delay: random.oneIn(5) ? 1 << 30 : nil)
        if groups > 0 { options.group = UInt32(1 + random.next(below: groups)) }
        return options
    }

    private func message(_ options: PublishOptions, ordinal: Int = 0, length: Int = 3) -> Message {
        let id = MessageID(index: LogIndex(queue.index), ordinal: UInt16(ordinal))
        return Message(
            id: id, place: id, options: options, length: length, status: options.delay == nil ? .ready : .delayed)
    }

    private mutating func publishBatches() throws {
        let options = randomOptions()
        let kinds = 1 + Int(random.next(below: 2))
        let lengths = (0...Int(random.next(below: random.oneIn(6) ? 200 : 4))).map { 1 + $0 % kinds }
        for _ in 0...random.next(below: 4) {
            _ = try queue.apply(lengths.map { .enqueue(1, length: $0, options) })
            messages += lengths.enumerated().map { message(options, ordinal: $0, length: $1) }
        }
    }

    private mutating func publishJob() throws {
        let header = job(pick(from: [.drop, .replace, .replace, .cancel])!, random.next(below: 4))
        let options = randomOptions()
        _ = try queue.apply([.enqueue(1, options)], job: header)
        var new = message(options)
        new.key = header.key
        let holder = messages.firstIndex { $0.key == header.key }
        if let at = holder, header.action == .drop && messages[at].isReserved {
            messages[at].key = nil
        } else if let at = holder {
            guard header.action != .drop else { return }
            let old = messages.remove(at: at)
            if options.delay == nil && options.group == old.options.group { new.place = old.place }
        }
        if header.action != .cancel { messages.append(new) }
    }

    mutating func take(count: Int = 3) throws {
        let expected = queue.machine.nextMessages(limit: count).ids
        _ = try queue.apply(Array(repeating: .take, count: count))
        try #require(queue.deliveries.count == min(count, ready.count))
        let ranked = ready.sorted {
            groups > 0 ? $0.place < $1.place : ($1.options.priority!, $0.place) < ($0.options.priority!, $1.place)
        }
        var byGroup = Dictionary(grouping: ranked.reversed(), by: \.options.group)
        for (id, delivery) in zip(expected, queue.deliveries) {
            let at = messages.partitioningIndex { $0.id >= id }
            let next = byGroup[messages[at].options.group]?.popLast()
            try #require(next?.id == id && id == MessageID(index: delivery.index, ordinal: delivery.firstOrdinal))
            messages[at].status = .unacknowledged
            messages[at].number = delivery.firstNumber
            messages[at].key = nil
        }
    }

    private mutating func returnDelivery() throws {
        guard let at = pick(from: messages.indices.filter { messages[$0].status == .unacknowledged }) else { return }
        let fails = random.oneIn(2)
        try queue.send(.return(consumer: 0, messages[at].number...messages[at].number, fails ? .failed : .unused))
        messages[at].status = fails ? .parked : .ready
    }

    private mutating func edit() throws {
        let actions: [MessageEdit.Action] = [
            .delete, .makeReady, .reserve(destination: 1), .release(destination: 1), .finishMove,
        ]
        let (action, status) = (pick(from: actions)!, pick(from: MessageStatus.allCases + [.ready, .ready])!)
        guard let first = pick(from: messages.indices.filter { messages[$0].status == status }) else { return }
        let chosen = Array(stride(from: first, to: messages.count, by: 1 + Int(random.next(below: 3))).prefix(12))
        try queue.send(.edit(MessageEdit(action, in: status, ids: chosen.map { messages[$0].id })))
        var mask: UInt64 = 0
        for (bit, at) in chosen.enumerated().reversed() where messages[at].status != .unacknowledged {
            switch (action, messages[at].status == status, messages[at].isReserved) {
            case (.finishMove, _, _), (.delete, true, false): messages.remove(at: at)
            case (.makeReady, true, false) where status != .ready: messages[at].status = .ready
            case (.reserve, true, _): messages[at].isReserved = true
            case (.release, true, true): messages[at].isReserved = false
            default: continue
            }
            mask |= 1 << bit
        }
        try #require(queue.outcomes == [.edited(mask: mask)])
    }
}

struct EditModelTests {
    @Test(arguments: 1...9 as ClosedRange<UInt64>)
    func editsAndJobsAgreeWithAList(seed: UInt64) throws {
        var edited = try EditedQueue(seed: seed)
        for _ in 0..<150 { try edited.step() }
        try damageSnapshot(of: &edited)
        edited.queue.index += MessageEdit.reservationTime
        try edited.queue.send(.tick)
        for at in edited.messages.indices { edited.messages[at].isReserved = false }
        while !edited.ready.isEmpty { try edited.take(count: 500) }
        _ = try edited.queue.apply([.purge, .purgeDeadLetters, .settle(consumer: 0, 1...1 << 40)])
        #expect(edited.queue.machine.isEmpty && edited.queue.machine.jobKeyCount == 0)
        #expect(edited.queue.machine.deliveryStatus.groups + edited.queue.machine.deliveryStatus.parkedGroups == 0)
    }

    /// A damaged snapshot is refused, or gives a machine that can be edited.
    private func damageSnapshot(of edited: inout EditedQueue) throws {
        var writer = ByteWriter()
        edited.queue.machine.encodeSnapshot(into: &writer)
        let intact = writer.take().toArray()
        let ids = edited.messages.suffix(MessageEdit.idLimit).map(\.id)
        guard !ids.isEmpty else { return }
        let commands: [Command] = [
            .session(session(2), 1), .open, .edit(MessageEdit(.finishMove, in: .ready, ids: ids)),
        ]
        for _ in 0..<200 {
            var bytes = intact
            bytes[Int(edited.random.next(below: UInt64(bytes.count)))] ^= 1 << edited.random.next(below: 8)
            guard var machine = try? QueueMachine(snapshot: Bytes(bytes), settings: QueueSettings()) else { continue }
            var effects: [QueueEffect] = []
            machine.apply(entry(1 << 20, commands + [.take, .purge]), into: &effects)
            #expect(machine.messagesReady >= 0)
        }
    }
}
