import Primitives

/// The job keys of messages that await their first delivery, and keys that are remembered for deduplication after that.
struct JobIndex: Sendable {
    struct Record: Sendable {
        var position: Position
        var key: JobKey
        /// The key is remembered before this wall time in milliseconds; 0 if it is not, or no longer.
        var until: UInt64
        /// Whether the message has not been delivered yet. Otherwise the key is only remembered.
        var isWaiting: Bool
    }

    /// The byte that starts the index in a snapshot.
    enum Section: UInt8 {
        case jobs = 0x4A
        case receipts = 0x4D
    }

    private struct KeyEntry: Sendable {
        var key: JobKey
        var position: Position
    }

    /// The most keys that one `expire` call handles, to avoid stalling the queue. One entry cannot add as many.
    private static let expiryBatchLimit = 2 * EntryHeader.commandLimit

    /// The records in log order, oldest first.
    private var records = SortedChunks<Record>()
    /// The records' positions, sorted by key. Unlike a dictionary, this index is never rehashed or copied as a whole.
    private var keyIndex = SortedChunks<KeyEntry>()
    private var deadlines = Deadlines()
    private(set) var waitingCount = 0

    var count: Int { records.count }
    var approximateSnapshotSize: Int { count * 22 }

    subscript(key: JobKey) -> Record? {
        guard let keyEntry = keyIndex[keyIndex.search { $0.key >= key }], keyEntry.key == key else { return nil }
        return records[index(of: keyEntry.position)]
    }

    private func index(of position: Position) -> SortedChunks<Record>.Index {
        records.search { $0.position >= position }
    }

    /// Gives a key to a new message. If the key is new and there are `limit` others, the oldest is forgotten.
    mutating func insert(_ record: Record, limit: Int = .max) {
        if let existingRecord = self[record.key] { remove(existingRecord) }
        // Evict up to two keys for each new one, so that the index shrinks to a limit that was lowered.
        for _ in 0..<2 where count >= limit {
            if let oldest = records.first { remove(oldest) }
        }
        // Only the messages of a staged transaction can be older than the last one.
        let isNewest = records.last.map { $0.position < record.position } ?? true
        records.insert(record, at: isNewest ? records.end : index(of: record.position))
        if record.isWaiting { waitingCount += 1 }
        keyIndex.insert(
            KeyEntry(key: record.key, position: record.position), at: keyIndex.search { $0.key >= record.key })
        if record.until != 0 { deadlines.insert(record.position, at: record.until) }
    }

    private mutating func remove(_ record: Record) {
        if record.isWaiting { waitingCount -= 1 }
        records.remove(at: index(of: record.position))
        keyIndex.remove(at: keyIndex.search { $0.key >= record.key })
        if record.until != 0 { deadlines.remove(record.position, at: record.until) }
    }

    /// Forgets the keys of messages that will never be delivered, so that their jobs can be published again.
    @inline(__always)
    mutating func free(_ run: MessageRun) { if count > 0 { endWaiting(of: run, remembering: false) } }

    /// Marks messages as no longer waiting. With `remembering`, a key with a cache TTL is kept until that expires.
    @inline(never)
    mutating func endWaiting(of run: MessageRun, remembering: Bool) {
        var next = run.first
        while next < run.end {
            let at = index(of: next)
            guard var record = records[at], record.position < run.end else { return }
            next = record.position.advanced(by: 1)
            guard record.isWaiting else { continue }
            record.isWaiting = false
            waitingCount -= 1
            if remembering && record.until != 0 { records.replace(at: at, with: record) } else { remove(record) }
        }
    }

    /// Forgets the keys of all waiting messages, except those that stay in the queue.
    mutating func freeAll(except staysInQueue: (Position) -> Bool) {
        var waitingRecords: [Record] = []
        records.forEach { if $0.isWaiting && !staysInQueue($0.position) { waitingRecords.append($0) } }
        // Removing and inserting cost about the same, so rebuild the index if most keys are to be removed.
        guard waitingRecords.count > count / 2 else {
            for record in waitingRecords { remove(record) }
            return
        }
        var keptIndex = JobIndex()
        records.forEach { if !$0.isWaiting || staysInQueue($0.position) { keptIndex.insert($0) } }
        self = keptIndex
    }

    mutating func forget(at position: Position) {
        if let record = records[index(of: position)], record.position == position { remove(record) }
    }

    func positions(where isChosen: (Position) -> Bool) -> [Position] {
        var positions: [Position] = []
        records.forEach { if isChosen($0.position) { positions.append($0.position) } }
        return positions
    }

    /// When a tick should free expired keys: at most once a second, and never if few keys are remembered.
    @inline(__always)
    func nextCleanUp(after time: UInt64) -> UInt64 {
        count &- waitingCount < 1_024 ? MessageState.never : (max(deadlines.next, time) / 1_000 + 1) &* 1_000
    }

    /// Stops remembering keys whose time has passed. Some may be left for later, so readers must check `until`.
    mutating func expire(at time: UInt64) {
        for _ in 0..<JobIndex.expiryBatchLimit {
            guard let position = deadlines.first(dueAt: time), var record = records[index(of: position)] else { return }
            if record.isWaiting {
                deadlines.remove(position, at: record.until)
                record.until = 0
                records.replace(at: index(of: position), with: record)
            } else {
                remove(record)
            }
        }
    }

    /// Evicts the oldest keys of delivered messages down to `keptCount`, but at most `QueueMachine.keyEvictionLimit`.
    mutating func evictRememberedKeys(keeping keptCount: Int) {
        let excess = min(count - waitingCount - keptCount, QueueMachine.keyEvictionLimit)
        guard excess > 0 else { return }
        var oldest: [Record] = []
        records.scan(from: .start) { record in
            if !record.isWaiting { oldest.append(record) }
            return oldest.count < excess
        }
        for record in oldest { remove(record) }
    }

    func encodeSection(_ section: Section, into writer: inout ByteWriter) {
        guard count > 0 else { return }
        writer.write(section.rawValue)
        writer.writeVarint(UInt64(count))
        var previous: UInt64 = 0
        records.forEach { record in
            writer.writeVarint(record.position.rawValue - previous)
            previous = record.position.rawValue
            record.key.encode(into: &writer)
            writer.writeVarint(record.until << 1 | (record.isWaiting ? 1 : 0))
        }
    }

    mutating func restoreSection(
        _ section: Section, _ reader: inout ByteReader, _ decoder: RunDecoder
    ) throws(DecodingFailure) {
        guard reader.skipMarker(section.rawValue) else { return }
        var position = Position(rawValue: 0)
        var unsortedKeys: [KeyEntry] = []
        for _ in 0..<(try reader.readCount(ofSize: 18)) {
            position = try decoder.position(after: position, &reader)
            let key = try JobKey(decoding: &reader)
            let expiryAndFlag = try reader.readVarint()
            records.append(
                Record(position: position, key: key, until: expiryAndFlag >> 1, isWaiting: expiryAndFlag & 1 != 0))
            waitingCount += Int(expiryAndFlag & 1)
            unsortedKeys.append(KeyEntry(key: key, position: position))
            if expiryAndFlag > 1 { deadlines.insert(position, at: expiryAndFlag >> 1) }
        }
        unsortedKeys.sort { $0.key < $1.key }
        for keyEntry in unsortedKeys {
            guard keyEntry.key != keyIndex.last?.key else { throw .invalid("job's key") }
            keyIndex.append(keyEntry)
        }
        guard count > 0 else { throw .invalid("number of keys") }
    }
}
