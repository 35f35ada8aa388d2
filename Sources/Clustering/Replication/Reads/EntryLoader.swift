package import LogStore
import Primitives

/// Reads evicted entries back from disk. Each `ReadBackBuffer` has at most one read in progress.
package final class EntryLoader {
    struct PendingRead {
        var group: GroupID
        var purpose: ReadPurpose
        var locations: [EntryLocation]
    }

    private struct PendingBodies {
        var reservedBytes: Int
        var done: (_ id: UInt64, [BodyRange: BodyRun]) -> Void
    }

    private static let retryDelay = Interval.seconds(1)

    private unowned let shard: ShardContext
    /// Filled buffers and reads in progress each get half of `ShardConfiguration.readBackLimit`.
    private let halfReadBackLimit: Int
    private var reads: [UInt64: PendingRead] = [:]
    private var retries = DeadlineQueue<GroupID>()
    private var budget = ReadBudget()
    private var bodyReads: [UInt64: PendingBodies] = [:]
    private var layouts: BodyLayoutCache

    init(_ shard: ShardContext) {
        self.shard = shard
        halfReadBackLimit = shard.configuration.readBackLimit / 2
        layouts = BodyLayoutCache(limit: shard.configuration.readBackLimit / 4)
    }

    var nextDeadline: Instant { min(retries.next, min(budget.nextExpiry, layouts.expiry)) }
    var readingBytes: Int { budget.readingBytes }

    /// The size of one read. It shrinks as readers are added, so that they do not evict one another's buffers.
    private var readSize: Int {
        let readers = budget.bufferCount + reads.count + bodyReads.count + 1
        return max(1, min(shard.configuration.readAhead, halfReadBackLimit / readers))
    }

    /// Starts to read the entries from `index` on. They replace the contents of the read buffer for `purpose`.
    /// - Returns: the last index and the size of the read; nil if none was started.
    @discardableResult
    func read(_ replica: Replica, from index: LogIndex, for purpose: ReadPurpose) -> (through: LogIndex, bytes: Int)? {
        var buffer = replica.readBuffers[purpose] ?? ReadBackBuffer()
        guard buffer.reading == nil, buffer.retryAt <= shard.now else { return nil }
        let readAhead = readSize
        var locations: [EntryLocation] = []
        var size = 0
        var next = index
        while size < readAhead, let location = replica.locations.first(from: next),
            location.index < replica.tail.first
        {
            locations.append(location)
            size += Int(location.length)
            next = location.index.next
        }
        guard locations.first?.index == index else { return nil }
        buffer.reading = request(locations, of: replica.group, for: purpose)
        replica.readBuffers[purpose] = buffer
        return (next - 1, size)
    }

    @discardableResult
    func request(_ locations: [EntryLocation], of group: GroupID, for purpose: ReadPurpose) -> UInt64 {
        let id = shard.nextRequestID()
        reads[id] = PendingRead(group: group, purpose: purpose, locations: locations)
        budget.enqueue(ReadRequest(id: id, locations: locations))
        return id
    }

    func startReads(now: Instant) {
        layouts.expire(now: now)
        while let key = budget.evictBuffer(limit: halfReadBackLimit, now: now) {
            guard let replica = shard.replicas[key.group] else { continue }
            replica.readBuffers[key.purpose]?.dropEntries()
        }
        while let request = budget.startRead(limit: halfReadBackLimit) { shard.output.reads.append(request) }
    }

    func endRead(_ id: UInt64) -> PendingRead? {
        guard let pending = reads.removeValue(forKey: id) else { return nil }
        budget.readFinished(bytes: pending.locations.byteCount)
        return pending
    }

    func fillBuffer(of replica: Replica, for purpose: ReadPurpose, with entries: [Entry], read id: UInt64) {
        var buffer = ReadBackBuffer()
        buffer.fill(entries)
        replica.readBuffers[purpose] = buffer
        let key = ReadBudget.BufferKey(group: replica.group, purpose: purpose)
        budget.bufferFilled(key, read: id, bytes: buffer.byteCount, now: shard.now)
    }

    /// Empties the buffer of a failed read. Entries that were relocated are read again at once from their new location.
    func retryLater(_ purpose: ReadPurpose, of replica: Replica, hasMoved: Bool) {
        var buffer = ReadBackBuffer()
        buffer.retryAt = hasMoved ? shard.now : shard.now + Self.retryDelay
        replica.readBuffers[purpose] = buffer
        if purpose == .apply || purpose == .delivery { retries.insert(replica.group, at: buffer.retryAt) }
    }

    func runTimers() {
        while let group = retries.pop(due: shard.now) {
            if let replica = shard.replicas[group] { shard.enqueue(replica) }
        }
    }
}

// MARK: Single bodies

extension EntryLoader {
    /// Whether a gateway's deliveries wait for a read or for its retry. The replica is flushed when that wait ends.
    func isLoading(_ replica: Replica, for gateway: GatewayID) -> Bool {
        if let entryBuffer = replica.readBuffers[.delivery],
            entryBuffer.reading != nil || entryBuffer.retryAt > shard.now
        {
            return true
        }
        return replica.readBuffers[.bodies(gateway)]?.reading != nil
    }

    /// Starts to read as many of `bodyRanges` as one read may hold. They replace the contents of the gateway's buffer.
    func readBodies(
        _ bodyRanges: [BodyRange], of replica: Replica, for gateway: GatewayID, parser: @escaping BodyLayout.Parser
    ) {
        let key = ReadBudget.BufferKey(group: replica.group, purpose: .bodies(gateway))
        let id = readBodies(bodyRanges, of: replica, byteLimit: readSize, parser: parser) { [unowned self] id, bodies in
            guard let replica = shard.replicas[key.group] else { return }
            shard.enqueue(replica)
            guard replica.readBuffers[key.purpose]?.reading == id else { return }
            var buffer = ReadBackBuffer()
            buffer.bodies = bodies
            replica.readBuffers[key.purpose] = buffer
            budget.bufferFilled(key, read: id, bytes: buffer.byteCount, now: shard.now)
            // After a failure, read the whole entry. That finds it if compaction moved it, or starts its repair.
            if bodies.isEmpty { read(replica, from: bodyRanges[0].index, for: .delivery) }
        }
        if let id { replica.readBuffers[key.purpose, default: ReadBackBuffer()].reading = id }
    }

    /// Returns the read's ID. Returns nil, and never calls `done`, if the first body is cached or not on disk.
    func readBodies(
        _ bodyRanges: [BodyRange], of replica: Replica, byteLimit: Int, parser: @escaping BodyLayout.Parser,
        done: @escaping (_ id: UInt64, [BodyRange: BodyRun]) -> Void
    ) -> UInt64? {
        let now = shard.now
        var items: [BodyRead.Item] = []
        for range in bodyRanges {
            guard range.index < replica.tail.first, let location = replica.locations[range.index] else { break }
            let layout = layouts.layout(for: .init(location), now: now)
            items.append(BodyRead.Item(location: location, ordinals: range.ordinals, layout: layout))
        }
        guard !items.isEmpty else { return nil }
        let read = BodyRead(items: items, byteLimit: byteLimit, parser: parser)
        let id = shard.nextRequestID()
        bodyReads[id] = PendingBodies(reservedBytes: read.byteLimit, done: done)
        budget.enqueue(ReadRequest(id: id, locations: [], bodies: read))
        return id
    }

    package func bodiesRead(_ id: UInt64, _ outcome: BodyRead.Outcome) {
        guard let pending = bodyReads.removeValue(forKey: id) else { return }
        budget.readFinished(bytes: pending.reservedBytes)
        for (location, layout) in outcome.layouts where layout.count > 1 {
            layouts.insert(layout, for: .init(location), now: shard.now)
        }
        pending.done(id, outcome.bodies)
    }

    func layout(of entry: Entry, parser: BodyLayout.Parser) -> BodyLayout {
        let now = shard.now
        if let layout = layouts.layout(for: .init(entry), now: now) { return layout }
        var layout = parser(entry.headers, entry.header.bodiesLength)
        layout.timestamp = entry.header.timestamp
        layouts.insert(layout, for: .init(entry), now: now)
        return layout
    }
}
