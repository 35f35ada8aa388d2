import Primitives

// A consumer's acknowledgement arrives between two publishes, such as two requests of an RPC client. An entry of its
// own would occupy the disks just when the next publish arrives, which would then wait for two syncs.
extension Replica {
    /// Bounds the work of examining the waiting commands, which every tick repeats.
    private static let deferredCommandLimit = 256
    private static let proposalDelay = Interval.milliseconds(4)

    /// Returns whether the leader's pending commands hold up no message and wait to share the next entry. It starts
    /// their delay if so.
    func defersPending(at now: Instant) -> Bool {
        guard let leadership, leadership.pending.commandCount <= Replica.deferredCommandLimit,
            now < leadership.deferredUntil ?? .distantFuture, reads.isEmpty, !isVolatile, let machine,
            leadership.pending.allSatisfy({ machine.mayDefer($0) })
        else { return false }
        if leadership.deferredUntil == nil { leadership.deferredUntil = now + Replica.proposalDelay }
        return true
    }
}
