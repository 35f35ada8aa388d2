import LogStore
package import NIOCore
import NIOPosix
import PeerLink
import Primitives

extension ReplicationNode {
    /// How long a stopping node waits for its leadership transfers.
    private static let handOverLimit = Interval.seconds(2)
    private static let handOverStep = TimeAmount.milliseconds(5)
    /// The retry interval for leadership transfers, whose target may have gone down or not been available yet.
    private static let handOverRepeat = Interval.milliseconds(250)

    /// Transfers all leaderships. Completes when this node leads no group, after two seconds, or on `revive`.
    package func handOver() -> EventLoopFuture<Void> {
        let promise = eventLoop.makePromise(of: Void.self)
        let began = Instant.now
        offerLeaderships()
        awaitHandOver(
            until: began + ReplicationNode.handOverLimit, offerAt: began + ReplicationNode.handOverRepeat, promise)
        return promise.futureResult
    }

    private func offerLeaderships() {
        shard.balancer.handOver(now: .now)
        driver.flush()
    }

    private func awaitHandOver(until deadline: Instant, offerAt: Instant, _ promise: EventLoopPromise<Void>) {
        guard shard.balancer.isDraining, shard.balancer.hasUndrained, Instant.now < deadline else {
            return promise.succeed()
        }
        var offerAt = offerAt
        if Instant.now >= offerAt {
            offerLeaderships()
            offerAt = .now + ReplicationNode.handOverRepeat
        }
        let unsafe = UncheckedReference(self)
        eventLoop.scheduleTask(in: ReplicationNode.handOverStep) { [offerAt] in
            unsafe.value.awaitHandOver(until: deadline, offerAt: offerAt, promise)
        }
    }

    /// Lets the node lead groups again, during or after `handOver`.
    package func revive() {
        shard.balancer.revive(now: .now)
        setNeedsFlush()
    }

    /// Asks the peers to transfer back the groups that this node should lead, as they do after it restarts.
    package func reclaimLeaderships() {
        shard.balancer.reclaimLeaderships(now: .now)
        setNeedsFlush()
    }

    /// Stops the timers and worker shards and closes the peer links. `logCloser` may be run once this has completed.
    package func stop() -> EventLoopFuture<Void> {
        driver.stop()
        stopTimers()
        for line in leaderships.takeAll() { line.log(to: logger, of: shard, at: .now) }
        let noted = lastSave?.recover { _ in } ?? eventLoop.makeSucceededVoidFuture()
        let closed = peerLinks?.shutdown() ?? eventLoop.makeSucceededVoidFuture()
        return .andAllSucceed([closed, noted] + workers.map { $0.stop() }, on: eventLoop)
    }

    /// A closure that closes the log and records a clean shutdown. It blocks; run it off the event loop after `stop`.
    package var logCloser: @Sendable () -> Void {
        { [io] in
            io.snapshotThread.shutdownGracefully { _ in }
            io.reader.shutdown()
            io.writer.shutdown()
        }
    }
}
