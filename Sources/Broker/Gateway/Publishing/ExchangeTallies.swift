package import Primitives
import Topology

/// What clients of one event loop have published to an exchange.
package struct ExchangeTally: Sendable {
    package let vhost: Bytes
    package let name: Bytes
    package fileprivate(set) var published: UInt64 = 0
    /// Copies that went to queues.
    package fileprivate(set) var routed: UInt64 = 0
    package fileprivate(set) var unroutable: UInt64 = 0
    /// The routing key of the first unroutable message.
    package fileprivate(set) var lostKey: String?
}

/// An event loop's per-exchange counters. Cached routes store an index into them, so counting needs no lookup.
struct ExchangeTallies {
    private struct Name: Hashable {
        var vhost: Bytes
        var exchange: Bytes
    }

    private var tallies: [ExchangeTally] = []
    private var places: [Name: Int] = [:]
    private var freePlaces: [Int] = []
    /// A faster lookup of the indices by exchange reference, valid for one topology generation.
    private var known = (places: [ExchangeRef: Int](), generation: UInt64(0))
    /// The number of entries at which those of deleted exchanges are freed.
    private var sweepAt = 64

    /// Returns the index of an exchange's counters, which is valid until the exchange is deleted.
    mutating func place(
        of exchange: ExchangeRef, named name: String, vhost: String, in topology: Topology, generation: UInt64
    ) -> Int {
        if known.generation != generation { known = ([:], generation) }
        if let place = known.places[exchange] { return place }
        let name = Name(vhost: Bytes(vhost), exchange: Bytes(name))
        let place = places[name] ?? add(name, topology)
        known.places[exchange] = place
        return place
    }

    private mutating func add(_ name: Name, _ topology: Topology) -> Int {
        if places.count >= sweepAt { sweep(topology) }
        let (tally, place) = (ExchangeTally(vhost: name.vhost, name: name.exchange), freePlaces.popLast())
        if let place { tallies[place] = tally } else { tallies.append(tally) }
        places[name] = place ?? tallies.count - 1
        return place ?? tallies.count - 1
    }

    private mutating func sweep(_ topology: Topology) {
        for (name, place) in places
        where topology.exchange(String(decoding: name.exchange), vhost: String(decoding: name.vhost)) == nil {
            places[name] = nil
            freePlaces.append(place)
        }
        sweepAt = max(64, places.count * 2)
    }

    @inline(__always)
    mutating func count(copies: Int, at place: Int) {
        tallies[place].published &+= 1
        tallies[place].routed &+= UInt64(truncatingIfNeeded: copies)
    }

    mutating func countUnroutable(at place: Int, key: @autoclosure () -> String) {
        tallies[place].unroutable &+= 1
        if tallies[place].lostKey == nil { tallies[place].lostKey = key() }
    }

    /// Returns and resets the counters of the exchanges that were published to since the last call.
    mutating func take() -> [ExchangeTally] {
        places.values.filter { tallies[$0].published > 0 }.map { place in
            defer { tallies[place] = ExchangeTally(vhost: tallies[place].vhost, name: tallies[place].name) }
            return tallies[place]
        }
    }
}
