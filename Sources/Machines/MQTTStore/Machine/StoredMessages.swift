package import MQTT
package import Primitives

package struct StoredMessage: Hashable, Sendable {
    static var snapshotSize: Int { 32 }

    package let id: UInt64
    package fileprivate(set) var index: LogIndex
    package internal(set) var storedAt: WallTime
    /// The position in the entry's bodies.
    fileprivate var offset: UInt32
    fileprivate let size: UInt32
    /// The number of sessions, wills and topics that refer to the message. At 0 the message is deleted.
    fileprivate(set) var references: UInt32 = 0
    /// The slot of the topic that retains the message, or 0. It differs between replicas, and is not in snapshots.
    fileprivate(set) var retainedSlot: Int32 = 0
    /// The expiry interval, in seconds.
    let expiry: UInt32?
    package let qos: QoS
    let retain: Bool
    let isKeptForSessions: Bool

    package var length: Int { Int(size) }

    package var expiresAt: WallTime? { expiry.map { storedAt + $0 } }

    package func isExpired(at time: WallTime) -> Bool { expiresAt.map { $0 < time } ?? false }

    /// Returns nil if the entry does not hold a message at this position.
    package func content(in entry: Entry) -> MQTTMessage? {
        let bodies = entry.bodies
        guard Int(offset) + length <= bodies.count else { return nil }
        return try? MQTTMessage(decoding: bodies[Int(offset)..<Int(offset) + length])
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        writer.put(id)
        writer.put(index.rawValue)
        writer.put(storedAt)
        writer.put(offset)
        writer.put(size)
        writer.put(optional: expiry)
        writer.write(qos.rawValue)
        writer.write(UInt8((retain ? 1 : 0) | (isKeptForSessions ? 2 : 0)))
    }
}

extension StoredMessage {
    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        id = try reader.number()
        index = LogIndex(try reader.number())
        storedAt = try reader.time()
        offset = try reader.number()
        size = try reader.number()
        expiry = try reader.optionalNumber()
        qos = try reader.qos()
        let flags = try reader.read(UInt8.self)
        guard flags < 4, size > 0 else { throw .invalid("stored message") }
        retain = flags & 1 != 0
        isKeptForSessions = flags & 2 != 0
    }
}

extension WallTime {
    static func + (time: WallTime, seconds: UInt32) -> WallTime {
        WallTime(milliseconds: time.milliseconds + UInt64(seconds) * 1_000)
    }
}

struct MessagePosition {
    var index: LogIndex
    var entrySize: Int
    /// The offset in the entry's bodies at which the message ends.
    var end: Int
}

/// The messages that the store refers to, and the entries that hold them. Each message is stored once, however many
/// sessions wait for it.
///
/// Both tables are sorted arrays, whose dead rows are removed once they are the majority. Arrays are cheap to copy for
/// a snapshot, and yield the live entries without sorting.
package struct StoredMessages: Sendable {
    private struct EntryUsage {
        let index: LogIndex
        let size: UInt32
        var liveBytes: UInt32 = 0
    }

    private var rows = PagedArray<StoredMessage>()
    private var entries: [EntryUsage] = []
    private var liveEntries = 0
    private(set) var lastID: UInt64 = 0
    package private(set) var count = 0
    private(set) var expiringCount = 0
    package private(set) var bytes = 0
    /// The total size of the log entries that hold the messages.
    package private(set) var pinnedBytes = 0

    package subscript(id: UInt64) -> StoredMessage? { position(of: id).map { rows[$0] } }

    package func messages(after id: UInt64) -> some Sequence<StoredMessage> {
        let first = rows.indices.partitioningIndex { rows[$0].id > id }
        return (first..<rows.count).lazy.map { [rows] in rows[$0] }.filter { $0.references > 0 }
    }

    func messages(below id: UInt64) -> some Sequence<StoredMessage> {
        let end = rows.indices.partitioningIndex { rows[$0].id >= id }
        return (0..<end).reversed().lazy.map { [rows] in rows[$0] }.filter { $0.references > 0 }
    }

    package var liveIndices: [ClosedRange<LogIndex>] {
        var ranges: [ClosedRange<LogIndex>] = []
        for entry in entries where entry.liveBytes > 0 {
            if let last = ranges.last, last.upperBound.next == entry.index {
                ranges[ranges.count - 1] = last.lowerBound...entry.index
            } else {
                ranges.append(entry.index...entry.index)
            }
        }
        return ranges
    }

    /// The size of a log entry, and the bytes of its messages that are still referenced.
    package func use(of index: LogIndex) -> (size: Int, liveBytes: Int)? {
        position(ofEntry: index).map { (Int(entries[$0].size), Int(entries[$0].liveBytes)) }
    }

    private func position(of id: UInt64) -> Int? {
        let position = rows.indices.partitioningIndex { rows[$0].id >= id }
        return position < rows.count && rows[position].id == id && rows[position].references > 0 ? position : nil
    }

    private func position(ofEntry index: LogIndex) -> Int? {
        let position = entries.partitioningIndex { $0.index >= index }
        return position < entries.count && entries[position].index == index ? position : nil
    }

    // MARK: Changes

    /// Adds a message of the entry that is being applied. It has one reference, which the caller must release.
    mutating func add(_ message: MQTTMessage, at position: MessagePosition, time: WallTime) -> StoredMessage {
        lastID += 1
        let row = StoredMessage(
            id: lastID, index: position.index, storedAt: time, offset: UInt32(position.end - message.bytes.count),
            size: UInt32(message.bytes.count), references: 1, expiry: message.expiry, qos: message.qos,
            retain: message.retain, isKeptForSessions: message.isKeptForSessions)
        rows.append(row)
        count += 1
        if row.expiry != nil { expiringCount += 1 }
        bytes += row.length
        pin(row, entrySize: position.entrySize)
        return row
    }

    /// Returns the length of the message.
    @discardableResult mutating func addReferences(_ addedCount: Int = 1, to id: UInt64) -> Int {
        invariant(self[id] != nil, "only a message that is still referenced gets further references")
        guard let position = position(of: id) else { return 0 }
        rows[position].references += UInt32(addedCount)
        return rows[position].length
    }

    /// Returns the length of the message.
    @discardableResult mutating func release(_ id: UInt64) -> Int {
        invariant(self[id] != nil, "each reference to a message is released once")
        guard let position = position(of: id) else { return 0 }
        rows[position].references -= 1
        let row = rows[position]
        guard row.references == 0 else { return row.length }
        count -= 1
        if row.expiry != nil { expiringCount -= 1 }
        bytes -= row.length
        unpin(row)
        if rows.count > 2 * count + 64 { rows = rows.filter { $0.references > 0 } }
        return row.length
    }

    mutating func setRetainedSlot(_ slot: Int, of id: UInt64) {
        if let position = position(of: id) { rows[position].retainedSlot = Int32(slot) }
    }

    /// Starts the expiry interval of a will, which counts from its publication.
    mutating func restart(_ id: UInt64, at time: WallTime) -> StoredMessage? {
        guard let position = position(of: id) else { return nil }
        rows[position].storedAt = time
        return rows[position]
    }

    mutating func relocate(_ id: UInt64, length: Int, to target: MessagePosition) {
        guard let position = position(of: id), rows[position].length == length else { return }
        unpin(rows[position])
        (rows[position].index, rows[position].offset) = (target.index, UInt32(target.end - length))
        pin(rows[position], entrySize: target.entrySize)
    }

    private mutating func pin(_ message: StoredMessage, entrySize: Int) {
        if entries.last?.index != message.index {
            entries.append(EntryUsage(index: message.index, size: UInt32(clamping: entrySize)))
        }
        if entries[entries.count - 1].liveBytes == 0 {
            liveEntries += 1
            pinnedBytes += Int(entries[entries.count - 1].size)
        }
        entries[entries.count - 1].liveBytes += message.size
    }

    private mutating func unpin(_ message: StoredMessage) {
        guard let position = position(ofEntry: message.index) else { preconditionFailure("the entry is pinned") }
        entries[position].liveBytes -= message.size
        guard entries[position].liveBytes == 0 else { return }
        liveEntries -= 1
        pinnedBytes -= Int(entries[position].size)
        if entries.count > 2 * liveEntries + 64 { entries = entries.filter { $0.liveBytes > 0 } }
    }
}

extension StoredMessages {
    func encode(into writer: inout ByteWriter) {
        precondition(count > 0 || (bytes == 0 && expiringCount == 0), "released messages are still counted")
        precondition(liveEntries > 0 || pinnedBytes == 0, "released entries are still counted")
        precondition(rows.last?.id ?? 0 <= lastID, "a message ID would be used again")
        writer.put(lastID)
        writer.put(entries.filter { $0.liveBytes > 0 }) {
            $0.put($1.index.rawValue)
            $0.put($1.size)
        }
        writer.put(count)
        for row in messages(after: 0) { row.encode(into: &writer) }
    }

    /// Every message starts with one reference, which `finishDecoding` releases.
    init(decoding reader: inout ByteReader, appliedIndex: LogIndex) throws(DecodingFailure) {
        lastID = try reader.number()
        for _ in 0..<(try reader.count()) {
            let entry = EntryUsage(index: LogIndex(try reader.number()), size: try reader.number())
            guard entry.index > entries.last?.index ?? .zero, entry.index <= appliedIndex else {
                throw .invalid("entry of stored messages")
            }
            entries.append(entry)
            pinnedBytes += Int(entry.size)
        }
        for _ in 0..<(try reader.count()) {
            var row = try StoredMessage(decoding: &reader)
            guard row.id > rows.last?.id ?? 0, row.id <= lastID, let entry = position(ofEntry: row.index),
                row.size <= entries[entry].size - entries[entry].liveBytes
            else { throw .invalid("stored message") }
            row.references = 1
            entries[entry].liveBytes += row.size
            bytes += row.length
            if row.expiry != nil { expiringCount += 1 }
            rows.append(row)
        }
        guard entries.allSatisfy({ $0.liveBytes > 0 }) else { throw .invalid("entry without messages") }
        count = rows.count
        liveEntries = entries.count
    }

    /// Counts a reference that a snapshot holds, and returns the length of its message.
    @discardableResult mutating func restoreReference(to id: UInt64) throws(DecodingFailure) -> Int {
        guard let position = position(of: id) else { throw .invalid("reference to a missing message") }
        rows[position].references += 1
        return rows[position].length
    }

    mutating func finishDecoding() throws(DecodingFailure) {
        guard rows.indices.allSatisfy({ rows[$0].references > 1 }) else { throw .invalid("message without references") }
        for position in rows.indices { rows[position].references -= 1 }
    }
}
