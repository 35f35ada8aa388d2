import PeerLink
import Primitives
import Replication

/// One data connection between two nodes. Its arrays are indexed by end, and end 0 is the lower node.
///
/// Like TCP, a peer link keeps order and loses nothing until it breaks. Each end then learns of the break separately,
/// and data in flight arrives before that or never. Processes with equally many workers also have a connection per
/// worker. These break together with the main one, but may overtake it and each other.
final class VirtualPeerLink {
    let ends: [SimulatedProcess]
    /// Whether each end knows that the peer link has opened.
    var isUp = [false, false]
    /// Whether each end has closed the peer link, or knows that it is broken.
    var isClosed = [false, false]
    var isBroken = false
    /// Whether the data in flight to each end still arrives after the break.
    var deliversLeftovers = [false, false]
    var lastArrival = [Instant.zero, Instant.zero]
    /// By end and shard, when the last payload of that shard's connection arrives.
    var shardArrivals: [[Int: Instant]] = [[:], [:]]
    /// The payloads for each end that wait for a partition to heal.
    var held: [[(payload: Bytes, shard: Int)]] = [[], []]
    /// The bytes in flight to each end.
    var bytes = [0, 0]
    var isBackedUp = [false, false]
    /// The connections whose packets are dropped in both directions. The main one has number 0.
    var dropped: Set<Int> = []
    /// By end and connection, the number of payloads and pings that have arrived.
    var arrivals: [[Int: UInt64]] = [[:], [:]]
    let began: Instant

    init(_ lower: SimulatedProcess, _ upper: SimulatedProcess) {
        ends = [lower, upper]
        began = lower.now
    }

    func end(of process: SimulatedProcess) -> Int { ends[0] === process ? 0 : 1 }
    func other(than process: SimulatedProcess) -> SimulatedProcess { ends[1 - end(of: process)] }

    /// Returns the route of the workers' connections, as one end sees it; nil if there are none.
    func route(of process: SimulatedProcess) -> PeerRoute? {
        guard !ends[0].workers.isEmpty, ends[0].workers.count == ends[1].workers.count else { return nil }
        return PeerRoute(peer: other(than: process).identity, attempt: began.nanoseconds)
    }

    var connections: ClosedRange<Int> { 0...connection(of: ends[0].workers.count) }

    /// Returns the number of the connection that carries a shard's payloads.
    func connection(of shard: Int) -> Int { route(of: ends[0]) == nil ? 0 : shard }

    var isUsable: Bool { !isBroken && !isClosed[0] && !isClosed[1] }
}
