import Primitives

/// The messages that are ready for delivery, by priority and then in log order. Within a priority, requeued messages
/// are older than all fresh (never delivered) ones, unless they were delayed or staged. Messages that belong
/// to a group are in `groups` instead, and are included in the totals.
/// A message's *place* is its log position, or that of the message with the same job key that it replaced.
struct ReadySet: Sendable {
    /// The never-delivered messages of one priority other than the default.
    struct Level: Sendable {
        let priority: UInt8
        var fresh = FreshRuns()
    }

    /// The highest priority in a quorum queue. Higher values are clamped to it.
    static let highestPriority: UInt8 = 31
    /// The default priority, for messages that are published without one.
    static let defaultPriority: UInt8 = 4

    /// Requeued, due and overtaken staged messages, and replacements of jobs, by priority and then by place.
    private(set) var returned = IndexedRuns()
    var places = InheritedPlaces()
    /// The never-delivered messages of the default priority.
    private(set) var defaultLevel = FreshRuns()
    /// The never-delivered messages of each non-default priority that has any, highest first.
    private(set) var otherLevels: [Level] = []
    private var otherLevelAndGroupCount = 0
    /// Holds `groups` as its only element, if any. An array keeps this struct small for queues without groups.
    private var groupStorage: [MessageGroups] = []
    /// The size of the ready messages, as counted towards the queue's byte limit.
    private(set) var bytes = 0
    private(set) var expiringCount = 0
    /// Whether a message whose delay has ended waits behind older messages of its priority. Before state machine
    /// version 3, it goes ahead of all never-delivered messages of that priority.
    var dueMessagesKeepLogOrder = false

    var count: Int { returned.count + defaultLevel.count + otherLevelAndGroupCount }
    var isEmpty: Bool { count == 0 }

    private mutating func adjustTotals(_ state: MessageState, _ change: Int) {
        bytes &+= Int(state.length) &* change
        if state.expiry != MessageState.never { expiringCount += change }
    }

    /// Appends newly published messages of one log entry. They must follow all earlier messages in log order.
    mutating func append(
        _ first: Position, count: Int, state: MessageState = .plain, priority: UInt8 = defaultPriority
    ) {
        if state != .plain {
            if state.group != 0 {
                var run = MessageRun(first: first, count: UInt16(count), state: state)
                run.state.priority = priority
                return append(grouped: run)
            }
            adjustTotals(state, count)
        }
        guard priority != ReadySet.defaultPriority else {
            return defaultLevel.append(first, count: count, state: state)
        }
        otherLevelAndGroupCount += count
        otherLevels[level(of: priority)].fresh.append(first, count: count, state: state)
    }

    /// Adds the messages of a staged transaction, which are older than those that were published while it waited.
    @inline(never)
    mutating func add(staged run: MessageRun) {
        let priority = run.state.priority
        let end: Position? =
            if run.state.group != 0 {
                hasGroups ? groups.positions.end : nil
            } else if priority == ReadySet.defaultPriority {
                defaultLevel.end
            } else {
                otherLevels.first { $0.priority == priority }?.fresh.end
            }
        guard end ?? run.first <= run.first else { return insert(run) }
        var state = run.state
        state.priority = ReadySet.defaultPriority
        append(run.first, count: Int(run.count), state: state, priority: priority)
    }

    /// Saves memory in a long backlog by replacing the lengths of a priority's newest messages with their mean.
    mutating func averageLengths(of priority: UInt8) {
        if priority == ReadySet.defaultPriority {
            bytes &+= defaultLevel.averageLengths()
        } else if let index = otherLevels.firstIndex(where: { $0.priority == priority }) {
            bytes &+= otherLevels[index].fresh.averageLengths()
        }
    }

    /// Returns the index in `otherLevels` of a priority's message list, creating the list if needed.
    private mutating func level(of priority: UInt8) -> Int {
        var at = 0
        while at < otherLevels.count && otherLevels[at].priority > priority { at += 1 }
        if at == otherLevels.count || otherLevels[at].priority != priority {
            otherLevels.insert(Level(priority: priority), at: at)
        }
        return at
    }

    /// Requeues messages at their original positions. Leaves `runs` empty.
    mutating func insert(_ runs: inout [MessageRun]) {
        for run in runs { insert(run) }
        runs.removeAll(keepingCapacity: runs.capacity <= 4_096)
    }

    /// Adds messages at their positions, or at the places that they have inherited.
    mutating func insert(_ run: MessageRun) {
        adjustTotals(run.state, Int(run.count))
        var rest = run
        while let replacement = places.first(in: rest) {
            let before = rest.split(at: Int(replacement.position.rawValue - rest.first.rawValue))
            insert(before, at: before.first)
            insert(rest.split(at: 1), at: replacement.place)
        }
        insert(rest, at: rest.first)
    }

    private mutating func insert(_ run: MessageRun, at place: Position) {
        guard run.count > 0 else { return }
        if run.state.group == 0 {
            returned.insert(joining: IndexedRuns.Item(rank: UInt64(.max - run.state.priority), place: place, run: run))
        } else {
            otherLevelAndGroupCount += Int(run.count)
            groups.insert(run, at: place)
        }
    }

    /// Returns the single message at a position, and prepares it for `remove`.
    mutating func find(_ position: Position) -> MessageRun? {
        if let item = returned.message(at: position) { return item.run }
        if let state = defaultLevel.find(position) { return MessageRun(first: position, count: 1, state: state) }
        for index in otherLevels.indices {
            guard var state = otherLevels[index].fresh.find(position) else { continue }
            state.priority = otherLevels[index].priority
            return MessageRun(first: position, count: 1, state: state)
        }
        return hasGroups ? groups.message(at: position) : nil
    }

    /// Removes a message that `find` has returned.
    mutating func remove(_ message: MessageRun) {
        adjustTotals(message.state, -1)
        if returned.message(at: message.first) != nil { return returned.remove(message) }
        if defaultLevel.spans.state(at: message.first) != nil { return defaultLevel.remove(message) }
        otherLevelAndGroupCount -= 1
        guard message.state.group == 0 else { return groups.remove(message) }
        let index = level(of: message.state.priority)
        otherLevels[index].fresh.remove(message)
        if otherLevels[index].fresh.count == 0 { otherLevels.remove(at: index) }
    }

    /// Removes up to `limit` (at least 1) ungrouped messages from the front, of one entry and with equal attributes.
    mutating func popFirst(limit: Int) -> MessageRun? {
        guard let run = isReturnedNext ? returned.popFirst(limit: limit) : popFresh(limit: limit) else { return nil }
        if run.state != .plain { adjustTotals(run.state, -Int(run.count)) }
        return run
    }

    /// Whether the next message to deliver is a requeued or formerly delayed one.
    private var isReturnedNext: Bool {
        guard let run = returned.first else { return false }
        return precedes(run, defaultLevel, ReadySet.defaultPriority)
            && otherLevels.first.map { precedes(run, $0.fresh, $0.priority) } ?? true
    }

    private func precedes(_ item: IndexedRuns.Item, _ fresh: FreshRuns, _ priority: UInt8) -> Bool {
        guard let first = fresh.first, item.run.state.priority <= priority else { return true }
        return item.run.state.priority == priority && (!dueMessagesKeepLogOrder || item.place < first)
    }

    private mutating func popFresh(limit: Int) -> MessageRun? {
        guard let level = otherLevels.first, defaultLevel.count == 0 || level.priority > ReadySet.defaultPriority else {
            return defaultLevel.popFirst(limit: limit)
        }
        return popNonDefaultLevel(at: 0, limit: limit)
    }

    private mutating func popNonDefaultLevel(at index: Int, limit: Int) -> MessageRun? {
        guard var run = otherLevels[index].fresh.popFirst(limit: limit) else { return nil }
        run.state.priority = otherLevels[index].priority
        otherLevelAndGroupCount -= Int(run.count)
        if otherLevels[index].fresh.count == 0 { otherLevels.remove(at: index) }
        return run
    }

    /// Removes expired messages. As in RabbitMQ, only the front of the queue is checked: the first requeued message,
    /// and the first message of each priority and of each group.
    mutating func popExpired(before time: UInt64) -> MessageRun? {
        guard expiringCount > 0 else { return nil }
        var run: MessageRun?
        if let first = returned.first?.run, first.state.expiry < time {
            run = returned.popFirst(limit: .max)
        } else if defaultLevel.count > 0, defaultLevel.firstState.expiry < time {
            run = defaultLevel.popFirst(limit: .max)
        } else if let index = otherLevels.firstIndex(where: { $0.fresh.firstState.expiry < time }) {
            run = popNonDefaultLevel(at: index, limit: .max)
        } else if hasGroups {
            return subtractFromTotals(groups.popExpired(before: time))
        }
        if let run { adjustTotals(run.state, -Int(run.count)) }
        return run
    }

    /// The earliest expiry time of the first requeued message and the first message of each priority.
    var nextExpiry: UInt64 {
        guard expiringCount > 0 else { return MessageState.never }
        var next = returned.first?.run.state.expiry ?? MessageState.never
        if defaultLevel.count > 0 { next = min(next, defaultLevel.firstState.expiry) }
        for level in otherLevels { next = min(next, level.fresh.firstState.expiry) }
        return hasGroups ? min(next, groups.nextExpiry) : next
    }

    /// Restores one priority's never-delivered messages from a snapshot. Call it in descending order of priority.
    mutating func restore(_ fresh: FreshRuns, priority: UInt8) {
        fresh.states.forEach { adjustTotals($0, $1) }
        if priority == ReadySet.defaultPriority {
            defaultLevel = fresh
        } else {
            otherLevelAndGroupCount += fresh.count
            otherLevels.append(Level(priority: priority, fresh: fresh))
        }
    }

    /// Visits the messages that were never delivered by priority, highest first.
    func forEachLevel(_ visit: (UInt8, FreshRuns) -> Void) {
        var isDefaultPending = defaultLevel.count > 0
        for level in otherLevels {
            if isDefaultPending && level.priority < ReadySet.defaultPriority {
                visit(ReadySet.defaultPriority, defaultLevel)
                isDefaultPending = false
            }
            visit(level.priority, level.fresh)
        }
        if isDefaultPending { visit(ReadySet.defaultPriority, defaultLevel) }
    }

    /// Removes all messages, but keeps `dueMessagesKeepLogOrder`, the inherited places and the groups' slots.
    mutating func removeAll() {
        let (dueMessagesKeepLogOrder, places) = (dueMessagesKeepLogOrder, places)
        if hasGroups { groups.purge() }
        let groupStorage = groupStorage
        self = ReadySet()
        self.groupStorage = groupStorage
        (self.dueMessagesKeepLogOrder, self.places) = (dueMessagesKeepLogOrder, places)
    }
}

// MARK: - Groups

extension ReadySet {
    var hasGroups: Bool { !groupStorage.isEmpty }

    /// The message groups. Reading requires `hasGroups`; a mutation creates them if needed.
    var groups: MessageGroups {
        _read { yield groupStorage[0] }
        _modify {
            if groupStorage.isEmpty { groupStorage = [MessageGroups()] }
            yield &groupStorage[0]
        }
    }

    /// Whether any ready message can be delivered now, because it has no group or its group is eligible.
    @inline(__always)
    var hasDeliverable: Bool { count > 0 && (!hasGroups || count > groups.totals.waiting - groups.totals.deliverable) }

    /// Whether the next message comes from a group. Messages from before grouping was switched on or off go first.
    private var areGroupsNext: Bool {
        groups.isGrouping ? groups.totals.waiting == count : groups.totals.waiting > 0
    }

    /// Appends newly published messages of a group.
    @inline(never)
    private mutating func append(grouped run: MessageRun) {
        adjustTotals(run.state, Int(run.count))
        otherLevelAndGroupCount += Int(run.count)
        groups.append(run)
    }

    /// Removes the next messages to deliver. Unless they are for an operator, `hasDeliverable` must be true.
    @inline(__always)
    mutating func assign(limit: Int, toOperator: Bool = false) -> MessageRun? {
        hasGroups ? assignWithGroups(limit: limit, toOperator: toOperator) : popFirst(limit: limit)
    }

    @inline(never)
    private mutating func assignWithGroups(limit: Int, toOperator: Bool) -> MessageRun? {
        if !areGroupsNext {
            guard groups.interleavesUngroupedMessages else { return popFirst(limit: limit) }
            if groups.selectUngroupedIfNext() { return popFirst(limit: 1) }
        }
        return subtractFromTotals(groups.assign(toOperator: toOperator))
    }

    /// Removes the messages that a length limit drops first.
    mutating func dropHead(limit: Int) -> MessageRun? {
        hasGroups && areGroupsNext ? subtractFromTotals(groups.popOldest(limit: limit)) : popFirst(limit: limit)
    }

    private mutating func subtractFromTotals(_ run: MessageRun?) -> MessageRun? {
        guard let run else { return nil }
        adjustTotals(run.state, -Int(run.count))
        otherLevelAndGroupCount -= Int(run.count)
        return run
    }

    /// Frees the group slots, if any, that messages used while they waited for a retry.
    mutating func endDelay(of run: MessageRun) {
        if run.state.isGroupRetry { groups.adjustSlots(of: run.state.group, retrying: -Int(run.count)) }
    }

    /// Frees the group slots, if any, that messages used while they were parked as dead letters.
    mutating func unpark(_ run: inout MessageRun) {
        guard run.state.holdsGroup else { return }
        run.state.holdsGroup = false
        groups.adjustSlots(of: run.state.group, parked: -Int(run.count))
    }

    /// Advances the groups' clock. Drops the group state once grouping is off and no group remains.
    @inline(never)
    mutating func advanceGroups(to time: UInt64) {
        groups.advance(to: time)
        if !groups.isGrouping && groups.table.count == 0 { groupStorage = [] }
    }

    /// Returns up to `count` ready messages after the first `skipped`, in delivery order.
    mutating func peek(skipping skipped: Int, count: Int) -> [MessageRun] {
        // Restore a copy afterwards: reinserting the messages would change the order in which groups are served.
        let savedState = hasGroups ? self : nil
        if hasGroups { keepGroups(ofNext: skipped + count) }
        var removedRuns: [MessageRun] = []
        var peekedRuns: [MessageRun] = []
        var skippedSoFar = 0
        while skippedSoFar < skipped, let run = assign(limit: skipped - skippedSoFar, toOperator: true) {
            skippedSoFar += Int(run.count)
            if savedState == nil { removedRuns.append(run) }
        }
        var rest = count
        while rest > 0, let run = assign(limit: rest, toOperator: true) {
            rest -= Int(run.count)
            removedRuns.append(run)
            peekedRuns.append(run)
        }
        if let savedState { self = savedState } else { insert(&removedRuns) }
        return peekedRuns
    }

    /// Drops all groups except those of the next `count` messages, so that a peek's scratch copy stays small.
    private mutating func keepGroups(ofNext count: Int) {
        let indices = groups.order.lowest(count)
        otherLevelAndGroupCount -= groups.totals.waiting
        groups.keep(only: indices)
        otherLevelAndGroupCount += groups.totals.waiting
    }

    mutating func restore(_ restoredGroups: MessageGroups) {
        restoredGroups.forEach { adjustTotals($0.state, Int($0.count)) }
        otherLevelAndGroupCount += restoredGroups.totals.waiting
        groupStorage = [restoredGroups]
    }
}

// MARK: - Snapshots

extension ReadySet {
    private static let spansMarker: UInt8 = 0x45

    func encode(into writer: inout ByteWriter) {
        var runs: [MessageRun] = []
        returned.forEach { runs.append($0) }
        // Snapshots order these messages by log position. Inherited places are written in a separate section.
        if !places.isEmpty { runs.sort { $0.precedes($1) } }
        var index: UInt64 = 0
        writer.writeVarint(UInt64(runs.count))
        for run in runs { run.encode(after: &index, into: &writer) }
        let levels = levels { $0.count > $0.spans.count }
        writer.writeVarint(UInt64(levels.count))
        for level in levels {
            writer.write(level.priority)
            level.fresh.encode(into: &writer)
        }
    }

    private func levels(where isIncluded: (FreshRuns) -> Bool) -> [Level] {
        var levels: [Level] = []
        forEachLevel { if isIncluded($1) { levels.append(Level(priority: $0, fresh: $1)) } }
        return levels
    }

    func encodeSpans(into writer: inout ByteWriter) {
        for level in levels(where: { $0.spans.count > 0 }) {
            writer.write(ReadySet.spansMarker)
            writer.write(level.priority)
            level.fresh.spans.encode(into: &writer)
        }
    }

    mutating func restoreSpans(_ reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        var last = Int.max
        while reader.skipMarker(ReadySet.spansMarker) {
            let priority = try reader.read(UInt8.self)
            guard priority < last else { throw .invalid("order of priorities") }
            last = Int(priority)
            let spans = try FreshSpans(decoding: &reader, decoder)
            spans.items.forEach { adjustTotals($0.state, $0.span.messageCount) }
            if priority == ReadySet.defaultPriority {
                try defaultLevel.restore(spans)
            } else {
                otherLevelAndGroupCount += spans.count
                try otherLevels[level(of: priority)].fresh.restore(spans)
            }
        }
    }

    /// Moves restored ungrouped messages to their inherited places. Check for duplicate positions first.
    mutating func restorePlaces() {
        let replacements = places.all
        replacements.forEach { replacement in
            guard let run = returned.message(at: replacement.position)?.run else { return }
            returned.remove(run)
            insert(run, at: replacement.place)
        }
    }
}
