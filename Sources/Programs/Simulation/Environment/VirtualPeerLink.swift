import PeerLink
import Primitives

/// One incarnation of the data connection between two nodes. What belongs to an end is indexed by it: 0 is the lower
/// node.
///
/// Like a TCP connection it keeps the order and loses nothing until it breaks; then each end learns of it in its own
/// time, and what was on its way arrives up to that moment or not at all. Two processes with the same number of workers
/// also have a connection for each of them. These break together with the main one, but overtake it and each other.
final class VirtualPeerLink {
    let ends: [SimulatedProcess]
    /// The end has been told of the link.
    var isUp = [false, false]
    /// The end has been told that it is gone, or has given it up.
    var isClosed = [false, false]
    /// Nothing that is sent arrives any more.
    var isBroken = false
    /// What was on its way to the end when the link broke still arrives.
    var deliversLeftovers = [false, false]
    var lastArrival = [Instant.zero, Instant.zero]
    /// By end and shard, when the last payload of that shard's connection arrives.
    var shardArrivals: [[Int: Instant]] = [[:], [:]]
    /// What waits for the direction to be open again.
    var held: [[(payload: Bytes, shard: Int)]] = [[], []]
    /// Bytes on their way to the end.
    var bytes = [0, 0]
    /// The sender to the end was told that it has to wait.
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

    /// The numbers of the link's connections.
    var connections: ClosedRange<Int> { 0...connection(of: ends[0].workers.count) }

    /// Returns the number of the connection that carries a shard's payloads.
    func connection(of shard: Int) -> Int { route(of: ends[0]) == nil ? 0 : shard }

    var isUsable: Bool { !isBroken && !isClosed[0] && !isClosed[1] }
}
