package import NIOCore
import Synchronization

/// Assigns each client connection to the event loop with the fewest connections. Ties go to the last loop, because the
/// first also hosts the node's replicas.
///
/// A listening channel calls the group's round-robin `next()` for each accepted connection. Whenever a connection opens
/// or closes, this class advances the group so that it returns the chosen loop next. Connections that arrive in a burst
/// are assigned round-robin. A group must therefore have only one balancer, and no other caller of `next()`.
package final class ConnectionBalancer: Sendable {
    private let group: any EventLoopGroup
    private let loops: [any EventLoop]
    private let counts: Mutex<[Int]>

    package init(_ group: any EventLoopGroup) {
        self.group = group
        loops = Array(group.makeIterator())
        counts = Mutex(Array(repeating: 0, count: loops.count))
        adjustCount(0, on: loops[0])
    }

    /// Counts a connection against `loop` until `end` completes.
    package func assigned(to loop: any EventLoop, until end: EventLoopFuture<Void>) {
        guard loops.count > 1 else { return }
        adjustCount(1, on: loop)
        end.whenComplete { _ in self.adjustCount(-1, on: loop) }
    }

    private func adjustCount(_ change: Int, on loop: any EventLoop) {
        counts.withLock { counts in
            guard let index = loops.firstIndex(where: { $0 === loop }) else { return }
            counts[index] += change
            let fewest = counts.min() ?? 0
            let next = counts.lastIndex(of: fewest) ?? 0
            let precedingLoop = loops[(next + loops.count - 1) % loops.count]
            for _ in loops where group.next() === precedingLoop { return }
        }
    }
}
