package import Primitives
import Topology

/// Counts the messages that the clients of one event loop have published to an exchange.
package struct ExchangeCounts: Sendable {
    package let vhost: Bytes
    package let name: Bytes
    package fileprivate(set) var published: UInt64 = 0
    /// The number of copies that were routed to queues.
    package fileprivate(set) var routed: UInt64 = 0
    package fileprivate(set) var unroutable: UInt64 = 0
    package fileprivate(set) var unroutableKey: String?
}

/// An event loop's per-exchange counters. Cached routes store an index into them, so counting needs no lookup.
struct ExchangeCountTable {
    private struct Name: Hashable {
        var vhost: Bytes
        var exchange: Bytes
    }

    private var counts: [ExchangeCounts] = []
    private var indexByName: [Name: Int] = [:]
    private var freeIndices: [Int] = []
    /// A faster lookup of the indices by exchange reference, valid for one topology generation.
    private var cachedIndices: [ExchangeRef: Int] = [:]
    private var cachedGeneration: UInt64 = 0
    /// The number of entries at which those of deleted exchanges are freed.
    private var sweepThreshold = 64

    /// Returns the index of an exchange's counters, which is valid until the exchange is deleted.
    mutating func slot(
        of exchange: ExchangeRef, named name: String, vhost: String, in topology: Topology, generation: UInt64
    ) -> Int {
        if cachedGeneration != generation {
            cachedIndices = [:]
            cachedGeneration = generation
        }
        if let slot = cachedIndices[exchange] { return slot }
        let name = Name(vhost: Bytes(vhost), exchange: Bytes(name))
        let slot = indexByName[name] ?? add(name, topology)
        cachedIndices[exchange] = slot
        return slot
    }

    private mutating func add(_ name: Name, _ topology: Topology) -> Int {
        if indexByName.count >= sweepThreshold { sweep(topology) }
        let newCounts = ExchangeCounts(vhost: name.vhost, name: name.exchange)
        let slot = freeIndices.popLast()
        if let slot { counts[slot] = newCounts } else { counts.append(newCounts) }
        indexByName[name] = slot ?? counts.count - 1
        return slot ?? counts.count - 1
    }

    private mutating func sweep(_ topology: Topology) {
        for (name, slot) in indexByName
        where topology.exchange(String(decoding: name.exchange), vhost: String(decoding: name.vhost)) == nil {
            indexByName[name] = nil
            freeIndices.append(slot)
        }
        sweepThreshold = max(64, indexByName.count * 2)
    }

    @inline(__always)
    mutating func count(copies: Int, at slot: Int) {
        counts[slot].published &+= 1
        counts[slot].routed &+= UInt64(truncatingIfNeeded: copies)
    }

    mutating func countUnroutable(at slot: Int, key: @autoclosure () -> String) {
        counts[slot].unroutable &+= 1
        if counts[slot].unroutableKey == nil { counts[slot].unroutableKey = key() }
    }

    /// Returns and resets the counters of the exchanges that were published to since the last call.
    mutating func take() -> [ExchangeCounts] {
        indexByName.values.filter { counts[$0].published > 0 }.map { slot in
            defer { counts[slot] = ExchangeCounts(vhost: counts[slot].vhost, name: counts[slot].name) }
            return counts[slot]
        }
    }
}
