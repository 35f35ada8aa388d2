import LogStore
package import NIOCore
import NIOPosix
import PeerLink
import Primitives

extension ReplicationNode {
    /// How long a stopping node waits for its leadership transfers.
    private static let handOverTimeout = Interval.seconds(2)
    private static let handOverPollInterval = TimeAmount.milliseconds(5)
    /// The retry interval for leadership transfers, whose target may have gone down or not been available yet.
    private static let handOverRetryInterval = Interval.milliseconds(250)

    /// Transfers all leaderships. Completes when this node leads no group, after two seconds, or on `revive`.
    package func handOver() -> EventLoopFuture<Void> {
        let promise = eventLoop.makePromise(of: Void.self)
        let began = Instant.now
        requestTransfers()
        awaitHandOver(
            until: began + ReplicationNode.handOverTimeout, retryAt: began + ReplicationNode.handOverRetryInterval,
            promise)
        return promise.futureResult
    }

    private func requestTransfers() {
        shard.at(.now).balancer.handOver()
        driver.flush()
    }

    private func awaitHandOver(until deadline: Instant, retryAt: Instant, _ promise: EventLoopPromise<Void>) {
        guard shard.balancer.isDraining, shard.balancer.hasLeadershipsToHandOver, Instant.now < deadline else {
            return promise.succeed()
        }
        var retryAt = retryAt
        if Instant.now >= retryAt {
            requestTransfers()
            retryAt = .now + ReplicationNode.handOverRetryInterval
        }
        let nodeReference = UncheckedReference(self)
        eventLoop.scheduleTask(in: ReplicationNode.handOverPollInterval) { [retryAt] in
            nodeReference.value.awaitHandOver(until: deadline, retryAt: retryAt, promise)
        }
    }

    /// Lets the node lead groups again, during or after `handOver`.
    package func revive() {
        shard.at(.now).balancer.revive()
        setNeedsFlush()
    }

    /// Asks the peers to transfer back the groups that this node should lead, as they do after it restarts.
    package func reclaimLeaderships() {
        shard.at(.now).balancer.reclaimLeaderships()
        setNeedsFlush()
    }

    /// Stops the timers and worker shards and closes the peer links. `logCloser` may be run once this has completed.
    package func stop() -> EventLoopFuture<Void> {
        driver.stop()
        stopTimers()
        for line in leaderships.takeAll() { line.log(to: logger, of: shard, at: .now) }
        let filesSaved = lastSave?.recover { _ in } ?? eventLoop.makeSucceededVoidFuture()
        let linksClosed = peerLinks?.shutdown() ?? eventLoop.makeSucceededVoidFuture()
        return .andAllSucceed([linksClosed, filesSaved] + workers.map { $0.stop() }, on: eventLoop)
    }

    /// A closure that closes the log and records a clean shutdown. It blocks; run it off the event loop after `stop`.
    package var logCloser: @Sendable () -> Void {
        { [io] in
            io.snapshotThread.shutdownGracefully { _ in }
            io.fileThread.shutdownGracefully { _ in }
            io.reader.shutdown()
            io.writer.shutdown()
        }
    }
}
