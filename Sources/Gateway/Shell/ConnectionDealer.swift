package import NIOCore
import Synchronization

/// Deals the clients' connections to the event loops of a group: to the one that has the fewest; of equals to the last,
/// as the first has the node's replicas besides.
///
/// A listening channel asks the group for the `next()` loop with each connection that it accepts, and a group goes
/// round. So it is turned beforehand: with each connection that begins or ends. Those that come at once are dealt in
/// turn.
package final class ConnectionDealer: Sendable {
    private let group: any EventLoopGroup
    private let loops: [any EventLoop]
    /// Connections by loop.
    private let counts: Mutex<[Int]>

    package init(_ group: any EventLoopGroup) {
        self.group = group
        loops = Array(group.makeIterator())
        counts = Mutex(Array(repeating: 0, count: loops.count))
        count(0, on: loops[0])
    }

    /// A connection was given to a loop, and will end.
    package func dealt(to loop: any EventLoop, until end: EventLoopFuture<Void>) {
        guard loops.count > 1 else { return }
        count(1, on: loop)
        end.whenComplete { _ in self.count(-1, on: loop) }
    }

    private func count(_ change: Int, on loop: any EventLoop) {
        counts.withLock { counts in
            guard let place = loops.firstIndex(where: { $0 === loop }) else { return }
            counts[place] += change
            let fewest = counts.min() ?? 0
            let next = counts.lastIndex(of: fewest) ?? 0
            let before = loops[(next + loops.count - 1) % loops.count]
            for _ in loops where group.next() === before { return }
        }
    }
}
