import Primitives

/// The ready messages of a queue's message groups, and the scheduler that picks the next group without scanning.
///
/// A group always delivers its lowest waiting position. A message uses one of its group's slots while a consumer holds
/// it, while it waits for a retry, and while it is parked. A group is *eligible* if it has a waiting message, a free
/// slot and, under a rate, a token.
struct MessageGroups: Sendable {
    struct Totals: Sendable {
        var waiting = 0
        /// The waiting messages of the eligible groups.
        var deliverable = 0
        var eligibleGroups = 0
        var parkedGroups = 0
        /// The runs in the backlogs.
        var runs = 0
    }

    private static let marker: UInt8 = 0x47
    private static let backlogMarker: UInt8 = 0x4F
    /// A table with up to this many records is not worth compacting.
    private static let compactionThreshold = 16_384

    private(set) var table = GroupTable()
    /// Requeued and formerly delayed messages, and replacements of jobs. A run's rank is its group's ID.
    private(set) var returned = IndexedRuns()
    private(set) var positions = GroupPositions()
    private(set) var totals = Totals()

    private var limits = DeliveryLimits()
    private var rateLimit: TokenBucket.RateLimit?
    /// The log entry that last changed the source of the group key. Older messages are delivered first.
    private var regroupedAt = LogIndex.zero
    private var lastRoundRobinPosition: UInt64 = 0
    /// The round-robin position of the ungrouped messages, which were published before grouping began.
    private var ungroupedPosition: UInt64 = 0
    /// A message requeued up to this many times is redelivered ahead of other groups' turns. 0 before version 7.
    private var priorityRetries: UInt32 = 0
    /// The time of the last entry with commands, in milliseconds.
    private var now: UInt64 = 0

    /// The groups with waiting messages, in the order of service. The eligible ones come first.
    private(set) var order = IndexedHeap()
    private var groupsByExpiry = IndexedHeap()
    /// The groups that wait only for their rate limit, by the time of their next token.
    private(set) var throttled = IndexedHeap()
    /// The empty groups that are kept only for their token bucket, by the time at which the bucket is full.
    private var idleGroups = IndexedHeap()
    /// The groups by the position of their next message. Maintained only after a length limit first drops a message.
    private var groupsByAge = IndexedHeap()
    private var tracksOldest = false

    init() {}

    /// Whether the queue groups its messages now. If not, the remaining groups have no limits.
    var isGrouping: Bool { limits.grouping != 0 }
    var nextExpiry: UInt64 { groupsByExpiry.first?.key ?? MessageState.never }

    func concurrency(of group: UInt32) -> Int {
        isGrouping && group != MessageGroup.keyless && limits.groupConcurrency != 0
            ? Int(limits.groupConcurrency) : .max
    }

    func capacity(of group: UInt32) -> Int {
        guard isGrouping, limits.groupMaxLength != 0 else { return .max }
        return max(0, Int(limits.groupMaxLength) - (table.index(of: group).map { table.records[$0].waiting } ?? 0))
    }

    /// The next messages of a group that has waiting ones.
    @inline(__always)
    func next(of index: Int) -> IndexedRuns.Item {
        let id = table.records[index].id
        let fresh = table.records[index].backlog.head.messages(of: id)
        if table.records[index].hasReturned, let other = returned.first(ranked: UInt64(id)),
            fresh.count == 0 || other.place < fresh.first
        {
            return other
        }
        return IndexedRuns.Item(rank: UInt64(id), place: fresh.first, run: fresh)
    }

    func message(at position: Position) -> MessageRun? {
        if let item = returned.message(at: position) { return item.run }
        guard let id = positions.group(at: position), let index = table.index(of: id) else { return nil }
        let state = table.records[index].backlog.run(containing: position).messages(of: id).state
        return MessageRun(first: position, count: 1, state: state)
    }

    // MARK: Rules and time

    mutating func configure(_ rules: QueueRules, version: UInt32, at index: LogIndex, time: UInt64) {
        now = time
        let old = (limits, priorityRetries)
        if rules.limits.grouping != limits.grouping { regroupedAt = index }
        applyRules(rules, version: version)
        if old != (limits, priorityRetries) { rescheduleAll() }
    }

    private mutating func applyRules(_ rules: QueueRules, version: UInt32) {
        limits = rules.limits
        rateLimit = limits.groupRateLimit
        // Without a retry delay, only the first retry has priority, or one failing message could starve all groups.
        let isDelayed = rules.delayedRetry == .all && rules.delayedRetryMin > 0
        priorityRetries = !QueueBehaviour(version).limitsGroupRetryPriority || !isGrouping ? 0 : isDelayed ? .max : 1
    }

    mutating func advance(to time: UInt64) {
        now = time
        while let first = throttled.first, first.key <= time { reschedule(first.member) }
        while let first = idleGroups.first, first.key <= time { reschedule(first.member) }
    }

    // MARK: Waiting messages

    mutating func append(_ run: MessageRun) {
        let index = table.open(run.state.group)
        table.records[index].backlog.append(run)
        positions.append(run)
        totals.runs += 1
        if add(run, to: index) { reschedule(index) }
    }

    /// Adds requeued or formerly delayed messages at their place.
    mutating func insert(_ run: MessageRun, at place: Position) {
        let index = table.open(run.state.group)
        returned.insert(IndexedRuns.Item(rank: UInt64(run.state.group), place: place, run: run))
        table.records[index].hasReturned = true
        _ = add(run, to: index)
        reschedule(index)
    }

    /// Counts new waiting messages, and returns whether they are the group's only ones.
    private mutating func add(_ run: MessageRun, to index: Int) -> Bool {
        let isFirst = table.records[index].waiting == 0
        if isFirst { moveToBack(index) }
        adjustWaiting(index, by: Int(run.count))
        return isFirst
    }

    /// Removes the next message and takes a slot of its group. Unless `toOperator` is set, a group must be eligible.
    mutating func assign(toOperator: Bool) -> MessageRun? {
        guard let index = order.first?.member else { return nil }
        invariant(toOperator || table.records[index].isEligible, "a group delivers only within its limits")
        let run = removeHead(of: index, limit: 1)
        table.records[index].held += 1
        if let rateLimit, !toOperator { table.records[index].bucket.spend(1, at: now, rateLimit) }
        moveToBack(index)
        reschedule(index)
        return run
    }

    mutating func popExpired(before time: UInt64) -> MessageRun? {
        guard let first = groupsByExpiry.first, first.key < time else { return nil }
        defer { reschedule(first.member) }
        return removeHead(of: first.member, limit: .max)
    }

    mutating func popOldest(limit: Int) -> MessageRun? {
        if !tracksOldest {
            tracksOldest = true
            rescheduleAll()
        }
        guard let index = groupsByAge.first?.member else { return nil }
        defer { reschedule(index) }
        return removeHead(of: index, limit: limit)
    }

    /// Removes all waiting messages, but keeps the groups' slots in use and their token buckets.
    mutating func purge() {
        for index in table.indices {
            adjustWaiting(index, by: -table.records[index].waiting)
            table.records[index].backlog = GroupBacklog()
            table.records[index].hasReturned = false
        }
        returned = IndexedRuns()
        positions = GroupPositions()
        totals.runs = 0
        rescheduleAll()
    }

    mutating func remove(_ message: MessageRun) {
        guard let index = table.index(of: message.state.group) else { return }
        remove(message, from: index)
        reschedule(index)
    }

    private mutating func removeHead(of index: Int, limit: Int) -> MessageRun {
        var rest = next(of: index).run
        let run = rest.split(at: min(limit, Int(rest.count)))
        remove(run, from: index)
        return run
    }

    /// Removes a group's next messages, or any single one.
    private mutating func remove(_ run: MessageRun, from index: Int) {
        let fresh = table.records[index].backlog.head
        if fresh.count >= run.count && fresh.first == run.first {
            table.records[index].backlog.removeFirst(run.count)
            if fresh.count == run.count { totals.runs -= 1 }
            positions.remove(run)
        } else if returned.message(at: run.first) != nil {
            returned.remove(run)
            table.records[index].hasReturned = returned.first(ranked: UInt64(run.state.group)) != nil
        } else {
            totals.runs += table.records[index].backlog.remove(run.first)
            positions.remove(run)
        }
        adjustWaiting(index, by: -Int(run.count))
    }

    @inline(__always)
    private mutating func adjustWaiting(_ index: Int, by change: Int) {
        table.records[index].waiting += change
        totals.waiting += change
        if table.records[index].isEligible { totals.deliverable += change }
    }

    // MARK: Slots

    /// Frees the slots of the messages that a consumer is about to settle, reject or requeue.
    mutating func release(_ numbers: ClosedRange<UInt64>, of unsettled: UnsettledRuns) {
        unsettled.forEach(in: numbers) { run in
            guard run.messages.state.death == nil, let index = table.index(of: run.messages.state.group) else { return }
            table.records[index].held -= Int32(run.count)
            moveToBack(index)
            reschedule(index)
        }
    }

    /// Takes or frees slots for messages that no consumer holds.
    mutating func adjustSlots(of group: UInt32, retrying: Int = 0, parked: Int = 0) {
        reschedule(countSlots(of: group, retrying: retrying, parked: parked))
    }

    /// Adjusts a group's slot counts and returns its index. The caller must then call `reschedule` or `rescheduleAll`.
    @discardableResult
    mutating func countSlots(of group: UInt32, held: Int = 0, retrying: Int = 0, parked: Int = 0) -> Int {
        let index = table.open(group)
        if table.records[index].parked > 0 { totals.parkedGroups -= 1 }
        table.records[index].held &+= Int32(held)
        table.records[index].retrying &+= Int32(retrying)
        table.records[index].parked &+= Int32(parked)
        if table.records[index].parked > 0 { totals.parkedGroups += 1 }
        return index
    }

    // MARK: The order of service

    /// Moves a group to the end of the round-robin order: when it becomes nonempty, is served, or has a slot freed.
    @inline(__always)
    private mutating func moveToBack(_ index: Int) {
        lastRoundRobinPosition += 1
        table.records[index].roundRobinPosition = lastRoundRobinPosition
    }

    /// Whether the ungrouped messages take turns with the groups. With a group concurrency of 1 they go first instead,
    /// so that no key's messages are reordered.
    var interleavesUngroupedMessages: Bool {
        priorityRetries > 0 && limits.groupConcurrency != 1 && totals.eligibleGroups > 0
    }

    /// Returns whether it is the ungrouped messages' turn, and if so moves them to the end of the round-robin order.
    mutating func selectUngroupedIfNext() -> Bool {
        guard ungroupedPosition < order.first?.tieBreak ?? .max else { return false }
        lastRoundRobinPosition += 1
        ungroupedPosition = lastRoundRobinPosition
        return true
    }

    mutating func rescheduleAll() {
        for index in table.indices { reschedule(index) }
    }

    /// Updates a group's eligibility and its place in each heap after a change.
    private mutating func reschedule(_ index: Int) {
        let id = table.records[index].id
        let waiting = table.records[index].waiting
        let hasMessageAndSlot = waiting > 0 && table.records[index].slots < concurrency(of: id)
        let nextTokenTime = rateLimit.map { table.records[index].bucket.nextDue($0) } ?? 0
        let isEligible = hasMessageAndSlot && nextTokenTime <= now
        if isEligible != table.records[index].isEligible {
            table.records[index].isEligible = isEligible
            totals.eligibleGroups += isEligible ? 1 : -1
            totals.deliverable += isEligible ? waiting : -waiting
        }
        if hasMessageAndSlot && !isEligible {
            throttled.set(index, key: nextTokenTime, tieBreak: UInt64(id))
        } else {
            throttled.remove(index)
        }
        idleGroups.remove(index)
        guard waiting > 0 else { return unschedule(index) }
        let next = next(of: index)
        let head = next.run
        var rank = UInt64(UInt8.max - head.state.priority) << 32
        rank |= UInt64(UInt32(bitPattern: table.records[index].held) << 1)
        if head.state.acquiredCount == 0 || head.state.acquiredCount > priorityRetries { rank |= 1 }
        if next.place.index >= regroupedAt { rank |= 1 << 40 }
        // Serve messages requeued by a shovel or federation link first: its target detects duplicates only briefly.
        // Only such a link requeues without raising `acquiredCount`.
        if !head.state.redelivered || head.state.acquiredCount > 0 { rank |= 1 << 41 }
        if !isEligible { rank |= 1 << 42 }
        order.set(index, key: rank, tieBreak: table.records[index].roundRobinPosition)
        if head.state.expiry == MessageState.never {
            groupsByExpiry.remove(index)
        } else {
            groupsByExpiry.set(index, key: head.state.expiry, tieBreak: head.first.rawValue)
        }
        if tracksOldest { groupsByAge.set(index, key: next.place.rawValue, tieBreak: 0) }
    }

    /// Unschedules a group without waiting messages. Removes its record once no slot is in use and its bucket is full.
    private mutating func unschedule(_ index: Int) {
        order.remove(index)
        groupsByExpiry.remove(index)
        groupsByAge.remove(index)
        guard table.records[index].slots == 0 else { return }
        if let fullAt = rateLimit.map({ table.records[index].bucket.fullAt($0) }), fullAt > now {
            return idleGroups.set(index, key: fullAt, tieBreak: UInt64(table.records[index].id))
        }
        table.remove(index)
    }

    // MARK: Memory

    /// When a tick should remove the records that are kept only for their token bucket; never if there are few.
    var nextCleanUp: UInt64 {
        guard idleGroups.count > MessageGroups.compactionThreshold, let first = idleGroups.first else {
            return MessageState.never
        }
        return max(first.key, now &+ 1_000)
    }

    /// Releases the memory of a backlog that has drained.
    mutating func compact() {
        guard table.records.count > max(MessageGroups.compactionThreshold, table.count * 4) else { return }
        keep(only: table.indices)
    }

    /// Rebuilds the table and the heaps from the records at `indices`, and drops all other groups.
    mutating func keep(only indices: [Int]) {
        let (records, empty) = (table.records, IndexedHeap())
        (order, groupsByExpiry, throttled, idleGroups, groupsByAge) = (empty, empty, empty, empty, empty)
        (totals.waiting, totals.deliverable, totals.eligibleGroups) = (0, 0, 0)
        table = GroupTable()
        for index in indices {
            var record = records[index]
            record.isEligible = false
            totals.waiting += record.waiting
            table.insert(record)
        }
        rescheduleAll()
    }
}

// MARK: - Snapshots

extension MessageGroups {
    /// Visits all waiting messages, in no particular order.
    func forEach(_ visit: (MessageRun) -> Void) {
        returned.forEach(visit)
        for record in table.records { record.backlog.forEach { visit($0.messages(of: record.id)) } }
    }

    var approximateSnapshotSize: Int { 12 + table.count * 9 + (totals.runs + returned.runCount) * 6 }

    /// Writes the groups by ascending ID. Their slots are omitted, because they follow from the queue's other messages.
    func encodeSection(into writer: inout ByteWriter) {
        writer.write(MessageGroups.marker)
        for value in [regroupedAt.rawValue, lastRoundRobinPosition, now, UInt64(table.count)] {
            writer.writeVarint(value)
        }
        var entry: UInt64 = 0
        for index in table.indices.sorted(by: { table.records[$0].id < table.records[$1].id }) {
            let record = table.records[index]
            writer.writeVarint(UInt64(record.id))
            writer.writeVarint(record.roundRobinPosition)
            record.bucket.encode(into: &writer)
            var runs: UInt64 = 0
            record.backlog.forEach { _ in runs += 1 }
            writer.writeVarint(runs)
            record.backlog.forEach { $0.messages(of: 0).encode(after: &entry, into: &writer) }
            let returnedRuns = record.hasReturned ? returned.runs(ranked: UInt64(record.id)) : []
            writer.writeVarint(UInt64(returnedRuns.count))
            for run in returnedRuns { run.encode(after: &entry, into: &writer) }
        }
        guard ungroupedPosition != 0 else { return }
        writer.write(MessageGroups.backlogMarker)
        writer.writeVarint(ungroupedPosition)
    }

    /// Returns nil if the snapshot has no groups. The caller must then restore slot counts and call `rescheduleAll`.
    init?(
        section reader: inout ByteReader, rules: QueueRules, version: UInt32, places: InheritedPlaces,
        _ decoder: RunDecoder
    ) throws(DecodingFailure) {
        guard reader.skipMarker(MessageGroups.marker) else { return nil }
        applyRules(rules, version: version)
        regroupedAt = LogIndex(try reader.readVarint())
        lastRoundRobinPosition = UInt64(try reader.readTotal())
        now = try reader.readVarint()
        var fresh: [GroupPositions.Run] = []
        var entry: UInt64 = 0
        for _ in 0..<(try reader.readCount(ofSize: 5)) {
            let id = try reader.readVarint32("group")
            guard id > table.records.last?.id ?? 0, id <= MessageGroup.last else { throw .invalid("order of groups") }
            let index = table.open(id)
            table.records[index].roundRobinPosition = try reader.readVarint()
            table.records[index].bucket = try TokenBucket(decoding: &reader)
            for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize)) {
                let run = try decoder.run(after: &entry, &reader)
                guard run.first >= table.records[index].backlog.end else { throw .invalid("order of messages") }
                table.records[index].backlog.append(run)
                fresh.append(GroupPositions.Run(run.first, count: Int(run.count), group: id))
                totals.runs += 1
                adjustWaiting(index, by: Int(run.count))
            }
            for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize)) {
                let run = try decoder.run(after: &entry, &reader)
                guard run.state.death == nil, run.state.group == id else { throw .invalid("returned message") }
                let place = run.count == 1 ? places.first(in: run)?.place : nil
                returned.insert(IndexedRuns.Item(rank: UInt64(id), place: place ?? run.first, run: run))
                table.records[index].hasReturned = true
                adjustWaiting(index, by: Int(run.count))
            }
        }
        positions = try GroupPositions(sorting: &fresh)
        guard reader.skipMarker(MessageGroups.backlogMarker) else { return }
        ungroupedPosition = try reader.readVarint()
        guard ungroupedPosition > 0 && ungroupedPosition <= lastRoundRobinPosition else {
            throw .invalid("backlog's turn")
        }
    }
}
