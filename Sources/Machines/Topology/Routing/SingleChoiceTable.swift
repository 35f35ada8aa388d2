import Primitives

enum HashSource: Sendable {
    case routingKey
    /// `hash-header`.
    case header(String)
    /// `hash-property`.
    case property(HashedProperty)
}

/// A property that `x-consistent-hash` can hash, by RabbitMQ's names.
package enum HashedProperty: String, Sendable, CaseIterable {
    case correlationID = "correlation_id"
    case messageID = "message_id"
    /// Seconds since 1970.
    case timestamp
}

/// The bindings of an exchange that routes each message to a single binding.
struct SingleChoiceTable: Sendable {
    enum Rule: Sendable {
        /// `x-consistent-hash`: weighted rendezvous hashing. Adding or removing a binding moves only the keys that it
        /// gains or had, and every node makes the same choice.
        case consistentHash(HashSource)
        case modulusHash
        case random
        case localRandom
    }

    /// RabbitMQ's maximum weight of a consistent-hash binding.
    static let weightLimit = 10_000

    private struct Row: Sendable {
        /// A hash of the destination's kind and name, because handles differ between nodes.
        let identity: UInt64
        /// Parsed from the routing key of a consistent-hash binding.
        let weight: UInt64
        let destination: RouterDestination
    }

    let rule: Rule
    /// Sorted by identity, then weight.
    private var rows: [Row] = []

    init(_ rule: Rule) { self.rule = rule }

    /// The number of bindings that `choose` examines.
    var work: Int {
        switch rule {
        case .consistentHash, .localRandom: rows.count
        case .modulusHash, .random: 1
        }
    }

    mutating func insert(_ binding: Binding, _ destination: RouterDestination) {
        let row = SingleChoiceTable.row(binding, destination)
        rows.insert(row, at: rows.partitioningIndex { ($0.identity, $0.weight) > (row.identity, row.weight) })
    }

    mutating func remove(_ binding: Binding, _ destination: RouterDestination) {
        let row = SingleChoiceTable.row(binding, destination)
        let start = rows.partitioningIndex { ($0.identity, $0.weight) >= (row.identity, row.weight) }
        let index = rows[start...].firstIndex { $0.destination == destination && $0.weight == row.weight }
        if let index { rows.remove(at: index) }
    }

    private static func row(_ binding: Binding, _ destination: RouterDestination) -> Row {
        let kind: String = if case .exchange = binding.destination { "exchange " } else { "queue " }
        let name = Bytes(kind + binding.destination.name)
        return Row(
            identity: name.withUnsafeBytes { StableHash.hash($0) },
            weight: UInt64(String(decoding: binding.routingKey)) ?? 1, destination: destination)
    }

    /// The destination for a message with this hash; nil if no binding is eligible.
    ///
    /// - Parameter isLocal: whether this node is a queue's preferred leader.
    func choose(_ hash: UInt64, _ isLocal: (GroupID) -> Bool) -> RouterDestination? {
        if case .localRandom = rule {
            let localRows = rows.filter { if case .queue(let queue) = $0.destination { isLocal(queue) } else { false } }
            return localRows.isEmpty ? nil : localRows[Int(hash % UInt64(localRows.count))].destination
        }
        guard var best = rows.first else { return nil }
        guard case .consistentHash = rule else { return rows[Int(hash % UInt64(rows.count))].destination }
        var bestDistance = StableHash.logarithm(StableHash.mix(hash ^ best.identity))
        for row in rows.dropFirst() {
            // Find the lowest distance / weight, cross-multiplying to avoid division.
            let (value, limit) = (StableHash.mix(hash ^ row.identity), bestDistance * row.weight)
            // 1 - x is at most -log2(x), which rules out most rows without a logarithm.
            guard (~value >> 40) * best.weight < limit else { continue }
            let distance = StableHash.logarithm(value)
            guard distance * best.weight < limit else { continue }
            best = row
            bestDistance = distance
        }
        return best.destination
    }
}

/// Hashes that are the same on every node and in every version.
package enum StableHash {
    /// FNV-1a, mixed so that all bits depend on all octets.
    package static func hash(_ bytes: UnsafeRawBufferPointer) -> UInt64 {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        return mix(hash)
    }

    static func hash(_ value: TopologyValue?) -> UInt64 {
        guard let value else { return 0 }
        var writer = ByteWriter(capacity: 64)
        writer.write(value: value)
        return writer.withUnsafeBytes { hash($0) }
    }

    /// One step of SplitMix64.
    static func mix(_ value: UInt64) -> UInt64 {
        var random = SeededRandom(seed: value)
        return random.next()
    }

    /// Computes -log2(`value` / 2^64) in fixed point with 24 fractional bits, without floating point.
    static func logarithm(_ value: UInt64) -> UInt64 {
        let value = max(value, 1)
        let zeros = value.leadingZeroBitCount
        // In 1 ..< 2, with 63 fractional bits.
        var mantissa = value << UInt64(zeros)
        var fraction: UInt64 = 0
        for _ in 0..<24 {
            let square = mantissa.multipliedFullWidth(by: mantissa).high
            fraction <<= 1
            if square >= 1 << 63 {
                fraction |= 1
                mantissa = square
            } else {
                mantissa = square << 1
            }
        }
        return (UInt64(zeros + 1) << 24) - fraction
    }
}
