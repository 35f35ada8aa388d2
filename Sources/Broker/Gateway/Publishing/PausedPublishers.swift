import Primitives

/// The publishers of an event loop that wait for a new `PublishWorkBudget` or for memory, in order.
final class PausedPublishers {
    /// The time before paused publishers are resumed, in which the loop polls its sockets.
    private static let resumeDelay = Interval.microseconds(200)

    private unowned let gateway: GatewayLoop
    private var publishers: [PublishPacer] = []
    private var isResumptionScheduled = false

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    func append(_ publisher: PublishPacer) {
        publishers.append(publisher)
        gateway.requestFlush()
    }

    /// Renews the work budget, and schedules the resumption of the paused publishers that can continue.
    func renewBudgetAndResume() {
        // Each use of the unowned property would retain and release it.
        let gateway = gateway
        gateway.flushing.workBudget.renew()
        gateway.largeBodies.unflushed = 0
        guard !publishers.isEmpty, !isResumptionScheduled else { return }
        let paused = publishers.filter(\.isWaiting)
        publishers = paused
        guard paused.contains(where: { $0.mayContinue() }) else { return }
        isResumptionScheduled = true
        // The pause begins after the rest of this flush, which may take longer than the pause itself.
        gateway.node.schedule(after: .zero) {
            gateway.node.schedule(after: Self.resumeDelay) { gateway.pausedPublishers.resume() }
        }
    }

    /// Resumes publishers round-robin: a publisher that pauses again is queued after those that were skipped.
    private func resume() {
        isResumptionScheduled = false
        gateway.flushing.workBudget.renew()
        let paused = publishers
        publishers = []
        var skipped: [PublishPacer] = []
        for publisher in paused where publisher.isWaiting {
            if gateway.flushing.workBudget.isSpent || !publisher.mayContinue() {
                skipped.append(publisher)
            } else {
                publisher.resume()
            }
        }
        publishers.insert(contentsOf: skipped, at: 0)
        gateway.requestFlush()
    }
}
