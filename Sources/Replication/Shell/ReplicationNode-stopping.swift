import LogStore
package import NIOCore
import NIOPosix
import PeerLink
import Primitives

extension ReplicationNode {
    /// How long leaderships may take to find successors before the node stops without.
    private static let handOverLimit = Interval.seconds(2)
    private static let handOverStep = TimeAmount.milliseconds(5)
    /// A leadership that is still here is offered again after this: its successor may have gone, or not been there yet.
    private static let handOverRepeat = Interval.milliseconds(250)

    /// Hands every leadership over; done when this node leads nothing, after two seconds, or at `revive`.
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
        flush()
    }

    private func awaitHandOver(until deadline: Instant, offerAt: Instant, _ promise: EventLoopPromise<Void>) {
        guard shard.balancer.isDraining, shard.balancer.ledGroups > 0, Instant.now < deadline else {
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

    /// Takes leaderships again after `handOver`, or in the middle of it.
    package func revive() {
        shard.balancer.revive(now: .now)
        setNeedsFlush()
    }

    /// Asks the others for the leaderships that this node should have; they come back as after a restart.
    package func reclaimLeaderships() {
        shard.balancer.reclaimLeaderships(now: .now)
        setNeedsFlush()
    }

    /// Closes the links; then `closeStore` may be called.
    package func stop() -> EventLoopFuture<Void> {
        flush()
        stopTimers()
        for line in leaderships.takeAll() { line.log(to: logger, of: shard, at: .now) }
        // The next start may be the only witness of how far another node had come.
        let noted = noteKnownStores().recover { _ in }
        let closed = links?.shutdown() ?? eventLoop.makeSucceededVoidFuture()
        return .andAllSucceed([closed, noted] + workers.map { $0.stop() }, on: eventLoop)
    }

    /// What closes the store with the mark of an orderly stop. Blocks; to be run off the loop, after `stop`.
    package var storeCloser: @Sendable () -> Void {
        { [io] in
            io.snapshotThread.shutdownGracefully { _ in }
            io.reader.shutdown()
            io.writer.shutdown()
        }
    }
}
