import AMQP
package import AMQPClient
import Bench
import NIOCore
import Primitives

/// The light load of the local cluster, which runs until it is stopped. It is a ``CheckedQueue`` with one lane.
package final class CheckedLoad: @unchecked Sendable {
    /// The saved state of a stopped load, from which another process can continue.
    package struct Checkpoint: Codable, Sendable {
        fileprivate let ledger: Ledger
        fileprivate let totals: LoadTotals
    }

    package enum Order: Sendable { case run, pause, stop }

    private let load: Load
    private let queue: CheckedQueue
    private var totals: LoadTotals
    private var gaps = ConfirmGaps()

    /// - Parameter checkpoint: the state to continue from.
    package init(queue name: String, at addresses: [ClientSettings], from checkpoint: Checkpoint?) {
        load = Load(queues: [name], sizes: [64], ledger: checkpoint?.ledger)
        load.ignoresStrangers = true
        queue = CheckedQueue(0, of: load, at: addresses, shape: .light)
        totals = checkpoint?.totals ?? LoadTotals()
        if totals.pending > 0 { queue.noteLostConsumer() }
        queue.onWait = { [self] wait in
            guard wait.lane != nil, wait.kind == .confirm else { return }
            gaps.sent(at: wait.from.nanoseconds / 1_000)
            gaps.confirmed(at: wait.to.nanoseconds / 1_000, isWaiting: false)
        }
    }

    /// Runs the load on an existing queue. At the end, waits up to three seconds for messages in flight.
    ///
    /// - Parameter report: receives the totals ten times a second, and returns whether to run, pause or stop.
    package func run(report: (LoadTotals) throws -> Order) async throws -> Checkpoint {
        try await load.ask { self.queue.start() }
        var order = Order.run
        while order != .stop {
            order = try report(try await load.ask { [order] in self.update(isRunning: order == .run) })
            if order != .stop { try await pause(seconds: order == .run ? 0.1 : 0.3) }
        }
        try await load.ask { self.queue.beginDrain() }
        try await load.wait(seconds: 3) { [self] in queue.unconfirmedCount == 0 && load.ledger.pending == 0 }
        await load.close()
        let checkpoint = try await load.ask { [self] in
            update(isRunning: false)
            (totals.gaps, totals.publisherPort, totals.consumerPort) = (nil, nil, nil)
            return Checkpoint(ledger: load.ledger, totals: totals)
        }
        _ = try report(checkpoint.totals)
        return checkpoint
    }

    @discardableResult
    private func update(isRunning: Bool) -> LoadTotals {
        queue.setRunning(isRunning)
        let (counts, lane, overdue) = (load.ledger.integrity, queue.lanes[0], queue.overdueCount)
        // Keep the totals of a paused load constant, so that the caller need not save them again.
        if isRunning { gaps.measuredAt = Instant.now().nanoseconds / 1_000 }
        totals.gaps = gaps
        if let since = lane.publisher.waitingSince { totals.gaps?.sent(at: since.nanoseconds / 1_000) }
        totals.recentWait = totals.gaps?.longest(within: 3_000_000) ?? 0
        totals.longestWait = max(totals.longestWait, totals.recentWait)
        (totals.confirmed, totals.delivered) = (counts.confirmed, counts.confirmed - load.ledger.pending)
        totals.repeated = counts.deliveries - counts.firstDeliveries
        (totals.lost, totals.newestConfirmed) = (queue.lostCount, queue.lastConfirm.nanoseconds / 1_000)
        (totals.pending, totals.overdue) = (load.ledger.pending - totals.lost, overdue - totals.lost)
        if totals.overdue == 0 {
            totals.checkedThrough = totals.pending == 0 ? totals.newestConfirmed : queue.horizon.nanoseconds / 1_000
        }
        var withoutLosses = counts
        withoutLosses.lost = 0
        totals.violations = withoutLosses.violations
        let connections = [lane.publisher.client, lane.consumer.client].map {
            $0.isReady ? $0.channel?.connection : nil
        }
        (totals.publisherPort, totals.consumerPort) = (connections[0]?.settings.port, connections[1]?.settings.port)
        if let properties = connections[0]?.serverProperties { totals.serverBuild = ServerIdentity(properties).build }
        return totals
    }

    /// Publishes through a node right after `cut` isolates it, and disconnects without waiting for confirms. A load
    /// ignores these messages.
    ///
    /// An isolated leader steps down after the failure timeout, so all slow steps come before the cut. One of them is a
    /// confirmed publish, which opens the node's session with the queue.
    package static func publishUnconfirmed(
        _ count: Int, to queue: String, at address: ClientSettings, after cut: () throws -> Void
    ) async throws {
        var properties = BasicProperties()
        properties.deliveryMode = 2
        let route = try PublishRoute(routingKey: queue, properties: properties)
        try await address.named("isolated publisher").withChannel(timeout: .seconds(5)) { channel in
            try await channel.confirmSelect()
            _ = try await channel.publishConfirmed(route, body: Bytes("before the isolation"))
            try cut()
            for number in 0..<count {
                await channel.onLoop { channel in
                    Bytes("unconfirmed message \(number + 1)").withUnsafeBytes { _ = channel.publish(route, body: $0) }
                }
                // The round trip shows that the node has read the message, so the next one gets its own log entry.
                _ = try await channel.connection.openChannel()
            }
            channel.connection.abort()
        }
    }
}
