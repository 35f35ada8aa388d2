package import Primitives

/// A number under a client's name: a consumer's stored offset, or a publisher's highest publishing ID.
package struct NamedNumber: Hashable, Sendable {
    package let name: String
    package let value: UInt64

    package init(name: String, value: UInt64) {
        self.name = name
        self.value = value
    }
}

/// A bounded table of numbers by name. When it is full, up to a quarter is evicted: obsolete numbers first, and
/// otherwise the least recently written.
package struct NamedNumbers: Sendable {
    private let limit: Int
    /// Keyed by bytes, because `String` equates different Unicode normalizations.
    private var items: [Bytes: (value: UInt64, writeOrder: UInt64)] = [:]
    private var writeCount: UInt64 = 0
    /// How many numbers this process has evicted although they were not obsolete. Not replicated.
    package private(set) var evictedCount = 0

    init(limit: Int) { self.limit = limit }

    package var count: Int { items.count }

    package subscript(name: Bytes) -> UInt64? { items[name]?.value }

    /// All numbers, in the order of their names.
    package var all: [NamedNumber] {
        items.sorted { $0.key.precedes($1.key) }.map {
            NamedNumber(name: String(decoding: $0.key), value: $0.value.value)
        }
    }

    /// - Parameter floor: numbers below it are obsolete.
    mutating func set(_ name: Bytes, to value: UInt64, obsoleteBelow floor: UInt64 = 0) {
        writeCount += 1
        if let index = items.index(forKey: name) {
            items.values[index] = (value, writeCount)
            return
        }
        if items.count >= limit { evict(obsoleteBelow: floor) }
        // Copy the name, because a slice would keep its whole log entry in memory.
        items[name.compacted()] = (value, writeCount)
    }

    private mutating func evict(obsoleteBelow floor: UInt64) {
        func rank(_ item: (value: UInt64, writeOrder: UInt64)) -> (Int, UInt64) {
            (item.value < floor ? 0 : 1, item.writeOrder)
        }
        let obsoleteCount = items.values.count { $0.value < floor }
        // Evict many names at once, so that the table is not sorted again after every few insertions.
        let count = obsoleteCount > limit / 64 ? min(obsoleteCount, limit / 4) : limit / 4
        let lowestKeptRank = items.values.map(rank).sorted { $0 < $1 }[count]
        items = items.filter { rank($0.value) >= lowestKeptRank }
        evictedCount += max(0, count - obsoleteCount)
    }

    mutating func remove(_ name: Bytes) { items[name] = nil }

    /// Writes the numbers in the order in which they were last set, which preserves the eviction order.
    func encode(into writer: inout ByteWriter) {
        precondition(items.count <= limit, "too many names for a snapshot")
        writer.writeVarint(UInt64(items.count))
        for (name, item) in items.sorted(by: { $0.value.writeOrder < $1.value.writeOrder }) {
            writer.writeLengthPrefixed(name)
            writer.writeVarint(item.value)
        }
    }

    mutating func restore(from reader: inout ByteReader) throws(DecodingFailure) {
        let count = try reader.readVarint()
        guard count <= UInt64(limit) else { throw .invalid("number of names") }
        for _ in 0..<count {
            let name = Bytes(copying: try reader.readLengthPrefixed(limit: StreamCommand.nameLimit))
            set(name, to: try reader.readVarint())
        }
        guard items.count == Int(count) else { throw .invalid("repeated name") }
    }
}
