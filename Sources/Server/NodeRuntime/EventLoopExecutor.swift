import Gateway
import Loops
package import NIOCore
package import Primitives
import Replication

/// Runs a gateway on one of NIO's event loops, with the system's clocks and entropy.
package struct EventLoopExecutor: LoopExecutor {
    private let eventLoop: any EventLoop

    package init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    package var isCurrent: Bool { eventLoop.inEventLoop }
    package func execute(_ task: @escaping @Sendable () -> Void) { eventLoop.execute(task) }

    package func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        eventLoop.schedule(after: delay, action)
    }

    package var instant: Instant { .now }
    package var wallTime: WallTime { .now }
    package func newSecret() -> String { Secret.new() }
    package func newSeed() -> UInt64 { .random(in: .min ... .max) }
}

struct LoopHandle: Sendable {
    let eventLoop: any EventLoop
    /// Returns the gateway, or nil while the node is being initialized. Must be called on `eventLoop`.
    let gateway: @Sendable () -> GatewayLoop?
}
