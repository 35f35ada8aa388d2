import Gateway
import Primitives

/// Limits the MQTT work between two polls of an event loop's sockets, and resumes work that has had to wait.
///
/// One message can have thousands of subscribers, so the size of a read does not bound the work that it causes. Work is
/// counted and not timed, so that the simulator sees the same pauses in every run.
final class TimeSliceScheduler {
    /// One unit is a delivery of a small message, so a time slice takes about ten milliseconds.
    private static let workLimit = 65_536
    /// The work of adding or removing a filter.
    static let filterChangeCost = 16
    /// The pause between two time slices, in which the event loop polls its sockets.
    private static let pause = Interval.microseconds(200)
    /// The time between two checks of waiters that could not continue.
    private static let idlePause = Interval.milliseconds(2)

    private unowned let gateway: GatewayLoop
    private var workDone = 0
    private var waiters: [(isReady: () -> Bool, resume: () -> Void)] = []
    private var isScheduled = false

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    var isSpent: Bool { workDone >= TimeSliceScheduler.workLimit }

    func charge(_ work: Int) { workDone += work }

    func charge(bytes: Int) { workDone += 1 + bytes / 256 }

    /// Starts a time slice at the end of a tick, unless the budget is spent and waiters are scheduled to renew it.
    func renew() { if !isScheduled || !isSpent { workDone = 0 } }

    /// Calls `resume` in a later time slice in which `isReady` holds.
    func wait(until isReady: @escaping () -> Bool = { true }, _ resume: @escaping () -> Void) {
        waiters.append((isReady, resume))
        schedule(after: TimeSliceScheduler.pause)
    }

    private func schedule(after pause: Interval) {
        guard !isScheduled else { return }
        isScheduled = true
        // The pause begins after the rest of this tick, which may take longer than the pause itself.
        gateway.node.schedule(after: .zero) { [weak self] in
            self?.gateway.node.schedule(after: pause) { [weak self] in self?.resumeWaiters() }
        }
    }

    /// Resumes waiters round-robin: one that waits again queues behind those that did not run.
    private func resumeWaiters() {
        workDone = 0
        let candidates = waiters
        waiters = []
        let skipped = candidates.filter { waiter in
            guard !isSpent, waiter.isReady() else { return true }
            waiter.resume()
            return false
        }
        waiters.insert(contentsOf: skipped, at: 0)
        isScheduled = false
        gateway.requestFlush()
        guard !waiters.isEmpty else { return }
        // Checking many waiters must not take most of the loop's time.
        let hasContinued = skipped.count < candidates.count
        schedule(
            after: hasContinued
                ? TimeSliceScheduler.pause : TimeSliceScheduler.idlePause + .microseconds(UInt64(waiters.count)))
    }
}
