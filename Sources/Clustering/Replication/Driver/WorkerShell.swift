package import PeerLink
package import Primitives

/// The thread and I/O of a worker shard. The server and the simulator share `flushWorker`, which sequences the calls.
package protocol WorkerShell: AnyObject {
    var now: Instant { get }
    var wall: WallTime { get }
    /// Passes the queued inputs to the worker, and runs `body` while no other thread uses it.
    func withWorker<Value>(_ body: (WorkerShard) -> Value) -> Value
    /// Lets the simulator check a tick's output before any of it is performed.
    func inspect(_ output: ShardOutput)
    func setRoute(_ route: PeerRoute?, to peer: NodeID)
    /// Starts the disk and snapshot work, and buffers the payloads.
    func perform(_ work: ShardOutput)
    /// Passes a report to `NodeDriver.handle`.
    func post(_ report: WorkerReport)
    /// Sends the buffered payloads, and returns the connections that have become congested.
    func flushConnections() -> [PeerRoute]
    func setNeedsFlush()
    /// Calls `flushWorker(isTimerDue: true)` at this time, unless an earlier timer is set.
    func setTimer(by time: Instant)
}

extension WorkerShell {
    /// Ends a tick of the worker.
    ///
    /// - Returns: the bytes of deliveries that were passed to the main loop.
    @discardableResult package func flushWorker(isTimerDue: Bool) -> Int {
        let (output, hasWorkLeft, deadline) = withWorker { worker in
            if isTimerDue { worker.shard.tick(now: now) }
            // Read the wall clock before the monotonic one, so a pause between them cannot push timestamps ahead.
            let wall = wall
            let output = worker.shard.flush(now: now, wall: wall)
            inspect(output)
            return (worker.route(output), worker.shard.hasPostponedWork, worker.shard.nextDeadline)
        }
        for (peer, route) in output.routes { setRoute(route, to: peer) }
        for work in output.work { perform(work) }
        if let report = output.report { post(report) }
        for route in flushConnections() where withWorker({ $0.setBackedUp(route, true, now: now) }) { setNeedsFlush() }
        if hasWorkLeft { setNeedsFlush() }
        setTimer(by: deadline)
        return output.report?.byteCount ?? 0
    }
}
