import Primitives

/// Retries a request for a resource that a client of an unreachable node holds, until the cluster has released it.
///
/// The request may come from that same client, which has reconnected to this node and must not be locked out by its own
/// old connection.
struct TakeoverRetry {
    private var totalDelay = Interval.zero
    private(set) var isExhausted = false

    /// Runs the next attempt after a delay. The first delays are short, because a node whose process has exited is
    /// declared down within a fraction of a second.
    func schedule(for operations: Operations, _ attempt: @escaping (TakeoverRetry) -> Void) {
        let pause = min(max(totalDelay, .milliseconds(50)), .milliseconds(500))
        var next = self
        next.totalDelay = totalDelay + pause
        next.isExhausted = next.totalDelay >= operations.gateway.configuration.takeoverTimeout
        operations.gateway.node.schedule(after: pause) { [next] in
            if operations.isAwaited() && operations.channel?.hasEnded != true { attempt(next) }
        }
    }
}
