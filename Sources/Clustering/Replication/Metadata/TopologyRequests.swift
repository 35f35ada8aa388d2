package import Primitives
package import Topology

/// This node's metadata commands that the local replica has not applied yet.
///
/// A command is sent to the metadata leader, and resent after each leader change or reconnection. It takes effect once,
/// and is answered when it is first applied locally. The metadata deduplicates only `Topology.requestWindow` requests
/// per process, so a request that is at least that far ahead of the oldest pending one is held back.
package struct TopologyRequests {
    private struct Pending {
        var counter: UInt64
        var encoded: Bytes
        var deadline: Instant
    }

    private var pending = Ring<Pending>()
    /// Metadata requests not sent yet, because the cluster deduplicates only a limited window of requests per node.
    private var held = Ring<Pending>()
    private var counter: UInt64 = 0

    package init() {}

    package var isEmpty: Bool { pending.isEmpty }
    package var nextDeadline: Instant { pending.first?.deadline ?? .distantFuture }

    /// Adds a request, and returns it with whether it may be sent now. If not, `takeDue` returns it later.
    package mutating func add(
        _ command: TopologyCommand, node: NodeID, incarnation: Incarnation, deadline: Instant
    ) -> (id: TopologyRequestID, encoded: Bytes, isDue: Bool) {
        counter += 1
        let id = TopologyRequestID(node: node, incarnation: incarnation, counter: counter)
        var writer = ByteWriter(capacity: 256)
        TopologyRequest(id: id, command: command).encode(into: &writer)
        let encoded = writer.take()
        let request = Pending(counter: counter, encoded: encoded, deadline: deadline)
        let isDue = held.isEmpty && isWithinWindow(counter)
        if isDue { pending.append(request) } else { held.append(request) }
        return (id, encoded, isDue)
    }

    private func isWithinWindow(_ counter: UInt64) -> Bool {
        counter - (pending.first?.counter ?? counter) < Topology.requestWindow
    }

    /// Removes a request that was applied locally, or rejected before it was sent.
    package mutating func applied(_ counter: UInt64) {
        TopologyRequests.remove(counter, from: &pending)
        TopologyRequests.remove(counter, from: &held)
    }

    private static func remove(_ counter: UInt64, from requests: inout Ring<Pending>) {
        guard requests.contains(where: { $0.counter == counter }) else { return }
        if requests.first?.counter == counter {
            requests.popFirst()
            return
        }
        let rest = requests.filter { $0.counter != counter }
        requests.removeAll()
        for request in rest { requests.append(request) }
    }

    /// Returns the unsent metadata requests that now fit the deduplication window, in order, and marks them as sent.
    package mutating func takeDue() -> [Bytes] {
        var due: [Bytes] = []
        while let next = held.first, isWithinWindow(next.counter) {
            held.popFirst()
            pending.append(next)
            due.append(next.encoded)
        }
        return due
    }

    /// Removes and returns the pending requests that a metadata snapshot has already applied.
    package mutating func takeApplied(in topology: Topology) -> [TopologyRequest] {
        let requests = pending.compactMap { request in
            request.encoded.withUnsafeBytes { buffer in
                var reader = ByteReader(buffer)
                return try? TopologyRequest(decoding: &reader)
            }
        }.filter { topology.hasApplied($0.id) }
        for request in requests { applied(request.id.counter) }
        return requests
    }

    /// The requests that have been sent, in order, for retransmission.
    package var encoded: [Bytes] { pending.map(\.encoded) }

    /// Removes the oldest pending request if its deadline has passed, and returns its counter.
    package mutating func popExpired(now: Instant) -> UInt64? {
        guard let first = pending.first, first.deadline <= now else { return nil }
        pending.popFirst()
        return first.counter
    }
}
