package import Primitives
package import Topology

/// This node's metadata commands that the local replica has not applied yet.
///
/// A command is sent to the metadata leader, and resent after each leader change or reconnection. It takes effect once,
/// and is answered when it is first applied locally. The metadata deduplicates only `Topology.requestWindow` requests
/// per process, so a request that is at least that far ahead of the oldest pending one is held back.
package struct TopologyRequests {
    private struct PendingRequest {
        var counter: UInt64
        var encoded: Bytes
        var deadline: Instant
    }

    private var sentRequests = Ring<PendingRequest>()
    /// Metadata requests not sent yet, because the cluster deduplicates only a limited window of requests per node.
    private var unsentRequests = Ring<PendingRequest>()
    private var counter: UInt64 = 0

    package init() {}

    package var isEmpty: Bool { sentRequests.isEmpty }
    package var nextDeadline: Instant { sentRequests.first?.deadline ?? .distantFuture }

    /// Adds a request, and returns it with whether it may be sent now. If not, `takeDue` returns it later.
    package mutating func add(
        _ command: TopologyCommand, node: NodeID, incarnation: Incarnation, deadline: Instant
    ) -> (id: TopologyRequestID, encoded: Bytes, isDue: Bool) {
        counter += 1
        let id = TopologyRequestID(node: node, incarnation: incarnation, counter: counter)
        var writer = ByteWriter(capacity: 256)
        TopologyRequest(id: id, command: command).encode(into: &writer)
        let encoded = writer.take()
        let request = PendingRequest(counter: counter, encoded: encoded, deadline: deadline)
        let isDue = unsentRequests.isEmpty && isWithinWindow(counter)
        if isDue { sentRequests.append(request) } else { unsentRequests.append(request) }
        return (id, encoded, isDue)
    }

    private func isWithinWindow(_ counter: UInt64) -> Bool {
        counter - (sentRequests.first?.counter ?? counter) < Topology.requestWindow
    }

    /// Removes a request that was applied locally, or rejected before it was sent.
    package mutating func applied(_ counter: UInt64) {
        TopologyRequests.remove(counter, from: &sentRequests)
        TopologyRequests.remove(counter, from: &unsentRequests)
    }

    private static func remove(_ counter: UInt64, from requests: inout Ring<PendingRequest>) {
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
        while let next = unsentRequests.first, isWithinWindow(next.counter) {
            unsentRequests.popFirst()
            sentRequests.append(next)
            due.append(next.encoded)
        }
        return due
    }

    /// Removes and returns the pending requests that a metadata snapshot has already applied.
    package mutating func takeApplied(in topology: Topology) -> [TopologyRequest] {
        let requests = sentRequests.compactMap { request in
            request.encoded.withUnsafeBytes { buffer in
                var reader = ByteReader(buffer)
                return try? TopologyRequest(decoding: &reader)
            }
        }.filter { topology.hasApplied($0.id) }
        for request in requests { applied(request.id.counter) }
        return requests
    }

    /// The requests that have been sent, in order, for retransmission.
    package var encoded: [Bytes] { sentRequests.map(\.encoded) }

    /// Removes the oldest pending request if its deadline has passed, and returns its counter.
    package mutating func popExpired(now: Instant) -> UInt64? {
        guard let first = sentRequests.first, first.deadline <= now else { return nil }
        sentRequests.popFirst()
        return first.counter
    }
}
