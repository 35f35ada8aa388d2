import Primitives

// A consumer's acknowledgement often arrives between two publishes, as with an RPC client. If it got its own entry, the
// next publish would have to wait for that entry's fsync as well as for its own.
extension Replica {
    /// Limits the cost of checking the pending commands, which is repeated in every tick.
    private static let deferredCommandLimit = 256
    private static let proposalDelay = Interval.milliseconds(4)

    /// Returns whether the leader's pending commands are deferred so that they share the next entry. Only commands that
    /// no message waits for are deferred. The first deferral starts the delay.
    func defersPending(at now: Instant) -> Bool {
        guard let leadership, leadership.pending.commandCount <= Replica.deferredCommandLimit,
            now < leadership.deferredUntil ?? .distantFuture, reads.isEmpty, !isVolatile, let machine,
            leadership.pending.allSatisfy({ machine.mayDefer($0) })
        else { return false }
        if leadership.deferredUntil == nil { leadership.deferredUntil = now + Replica.proposalDelay }
        return true
    }
}
