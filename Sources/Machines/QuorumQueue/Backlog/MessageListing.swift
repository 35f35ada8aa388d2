public import Primitives

/// A message's status as operators see it. The raw value is part of the log and snapshot formats.
public enum MessageStatus: UInt8, Hashable, Sendable, CaseIterable {
    case ready = 0
    /// Waiting for a publish delay or retry delay to end.
    case delayed = 1
    case unacknowledged = 2
    /// Dead-lettered, but still in the queue.
    case parked = 3
}

/// Consecutive messages of one log entry with the same status.
public struct ListedRange: Hashable, Sendable {
    public var index: LogIndex
    /// The numbers of the messages within their log entry, from 0.
    public var ordinals: Range<Int>
    public var deliveryRecord = DeliveryRecord()
    /// When delayed messages become ready.
    public var due: WallTime?
    /// The consumer that holds unacknowledged messages.
    public var consumer: ConsumerID?
    /// Whether an operator is moving the messages.
    public var isReserved = false
    /// In a ``PlaceListing``, the position that this message has inherited from the job that it replaced.
    public var place: MessageID?

    init(_ first: Position, count: Int) {
        index = first.index
        ordinals = Int(first.ordinal)..<Int(first.ordinal) + count
    }

    init(_ run: MessageRun, due: UInt64? = nil, consumer: ConsumerID? = nil, isReserved: Bool = false) {
        self.init(run.first, count: Int(run.count))
        deliveryRecord = run.state.deliveryRecord
        self.due = due.map { WallTime(milliseconds: $0) }
        self.consumer = consumer
        self.isReserved = isReserved
    }

    var first: Position { Position(index: index, ordinal: ordinals.lowerBound) }
    fileprivate var end: Position { first.advanced(by: ordinals.count) }
}

/// Merges several lists that are ordered by log position, and keeps the first `limit` messages from `start` on.
private struct MessageListing {
    let start: Position
    let limit: Int
    /// An upper bound on the positions in the result. It falls whenever one list yields `limit` messages.
    var last = Position(rawValue: .max)
    private var ranges: [ListedRange] = []
    private var count = 0

    init(from start: Position, limit: Int) { (self.start, self.limit) = (start, limit) }

    /// Adds a range of messages. Returns whether to continue with the current list.
    private mutating func add(_ listedRange: ListedRange) -> Bool {
        guard listedRange.first <= last else { return false }
        guard listedRange.end > start else { return true }
        var range = listedRange
        if range.first < start { range.ordinals = Int(start.ordinal)..<range.ordinals.upperBound }
        ranges.append(range)
        count += range.ordinals.count
        if count >= limit { last = min(last, range.end) }
        return count < limit
    }

    private mutating func add(_ runs: IndexedRuns, areDelayed: Bool = false) {
        count = 0
        runs.scan(from: start) { add(ListedRange($0.run, due: areDelayed ? $0.rank : nil)) }
    }

    private mutating func add(_ ready: ReadySet) {
        add(ready.returned)
        ready.forEachLevel { _, freshRuns in
            count = 0
            freshRuns.scan(from: start) { add(ListedRange($0, count: $1)) }
        }
        guard ready.hasGroups else { return }
        add(ready.groups.returned)
        count = 0
        ready.groups.positions.scan(from: start) { add(ListedRange($0, count: $1)) }
    }

    /// - Parameter held: The messages with this status that consumers hold, in log order.
    mutating func collect(_ status: MessageStatus, from backlog: Backlog, held: [ListedRange]) -> [ListedRange] {
        _ = held[held.partitioningIndex { $0.end > start }...].allSatisfy { add($0) }
        switch status {
        case .ready: add(backlog.ready)
        case .delayed: add(backlog.delayed.runs, areDelayed: true)
        case .parked: add(backlog.deadLetters.runs)
        case .unacknowledged: break
        }
        count = 0
        backlog.reserved.all.scan(from: backlog.reserved.all.search { $0.position >= start }) {
            guard $0.message.status == status else { return $0.position <= last }
            return add(ListedRange($0.message.run, due: status == .delayed ? $0.message.due : nil, isReserved: true))
        }
        var remainingCount = limit
        return ranges.sorted { $0.first < $1.first }.compactMap { range in
            guard remainingCount > 0 else { return nil }
            var part = range
            part.ordinals = range.ordinals.prefix(remainingCount)
            remainingCount -= part.ordinals.count
            return part
        }
    }
}

extension [Consumer] {
    /// The messages with this status that the consumers hold, in log order.
    fileprivate func held(_ status: MessageStatus) -> [ListedRange] {
        if status == .ready {
            return first { $0.lookahead.reserved > 0 }?.reservedRuns.map { ListedRange($0, isReserved: true) } ?? []
        }
        guard status == .unacknowledged || status == .parked else { return [] }
        var ranges: [ListedRange] = []
        for consumer in self where consumer.options.takesDeadLetters == (status == .parked) {
            let id = status == .parked ? nil : consumer.id
            consumer.unsettled.forEach(in: 0...consumer.firstReserved - 1) {
                ranges.append(ListedRange($0.messages, consumer: id))
            }
        }
        ranges.sort { $0.first < $1.first }
        return ranges
    }
}

extension QueueMachine {
    /// The number of messages with this status, as a complete listing would show them.
    public func count(of status: MessageStatus) -> Int {
        var count =
            switch status {
            case .ready: messagesReady
            case .delayed: messagesDelayed
            case .unacknowledged: unsettledCount - messagesReservedAhead - deadLettersInFlight
            case .parked: messagesDead + deadLettersInFlight
            }
        backlog.reserved.all.forEach { if $0.message.status == status { count += 1 } }
        return count
    }

    /// Lists up to `limit` messages by ascending ID. The cost grows with `limit` and with the unsettled messages.
    public func messages(_ status: MessageStatus, after id: MessageID, limit: Int) -> [ListedRange] {
        guard id.index <= appliedIndex else { return [] }
        var listing = MessageListing(from: Position(id).advanced(by: 1), limit: limit)
        return listing.collect(status, from: backlog, held: consumers.held(status))
    }

    /// Lists the messages among `ids` that have this status, with one range for each, in the order of `ids`.
    public func messages(_ status: MessageStatus, among ids: [MessageID]) -> [ListedRange] {
        let held = consumers.held(status)
        return ids.flatMap { id in
            var listing = MessageListing(from: Position(id), limit: 1)
            listing.last = Position(id)
            return listing.collect(status, from: backlog, held: held)
        }
    }

    /// Lists up to `limit` ready messages in delivery order, without changing the queue.
    public func nextMessages(limit: Int) -> [ListedRange] {
        var copy = backlog.ready
        return copy.peek(skipping: 0, count: limit).map { ListedRange($0) }
    }
}
