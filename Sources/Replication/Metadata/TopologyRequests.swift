package import Primitives
package import Topology

/// This node's topology commands that its own copy has not applied yet.
///
/// A command is sent to whoever leads the topology group, again after each change of leader or link. It takes effect
/// once, and the first time it is applied here answers it. The metadata remember so many of the last ones
/// (`Topology.requestWindow`): what is further ahead of the oldest that waits is held back.
package struct TopologyRequests {
    private struct Pending {
        var counter: UInt64
        var encoded: Bytes
        var deadline: Instant
    }

    private var pending = Ring<Pending>()
    /// Made, and not sent yet; none while `pending` is empty.
    private var held = Ring<Pending>()
    private var counter: UInt64 = 0

    package init() {}

    package var isEmpty: Bool { pending.isEmpty }
    package var nextDeadline: Instant { pending.first?.deadline ?? .distantFuture }

    /// - Returns: the request, and whether it may leave at once; `takeDue` names it later otherwise.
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

    /// A request was applied here, or is none that may leave.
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

    /// Takes those that were held back and may leave now, in order.
    package mutating func takeDue() -> [Bytes] {
        var due: [Bytes] = []
        while let next = held.first, isWithinWindow(next.counter) {
            held.popFirst()
            pending.append(next)
            due.append(next.encoded)
        }
        return due
    }

    /// Takes those that a state of the metadata has, which came in one piece and not by their entries.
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

    /// All that have left, in order, to be sent again.
    package var encoded: [Bytes] { pending.map(\.encoded) }

    /// Takes one whose time is over.
    package mutating func popExpired(now: Instant) -> UInt64? {
        guard let first = pending.first, first.deadline <= now else { return nil }
        pending.popFirst()
        return first.counter
    }
}
