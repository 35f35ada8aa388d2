import Gateway
import Primitives

/// Limits the MQTT work between two polls of an event loop's sockets, and resumes work that has had to wait.
///
/// One message can have thousands of subscribers, so the size of a read does not bound the work that it causes. Work is
/// counted and not timed, so that the simulator sees the same pauses in every run.
final class TurnScheduler {
    /// One unit is a delivery of a small message, so a turn takes about ten milliseconds.
    private static let limit = 65_536
    /// The work of adding or removing a filter.
    static let filterChange = 16
    /// The pause between two turns, in which the event loop polls its sockets.
    private static let pause = Interval.microseconds(200)
    /// The time between two checks of waiters that could not continue.
    private static let idlePause = Interval.milliseconds(2)

    private unowned let gateway: GatewayLoop
    private var spent = 0
    private var waiters: [(isReady: () -> Bool, resume: () -> Void)] = []
    private var isScheduled = false

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    var isSpent: Bool { spent >= TurnScheduler.limit }

    func charge(_ work: Int) { spent += work }

    func charge(bytes: Int) { spent += 1 + bytes / 256 }

    /// Starts a new turn at the end of a tick, unless the budget is spent and waiters are scheduled to renew it.
    func renew() {
        if !isScheduled || !isSpent { spent = 0 }
    }

    /// Calls `resume` in a later turn in which `isReady` holds.
    func wait(until isReady: @escaping () -> Bool = { true }, _ resume: @escaping () -> Void) {
        waiters.append((isReady, resume))
        schedule(after: TurnScheduler.pause)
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
        spent = 0
        let due = waiters
        waiters = []
        let skipped = due.filter { waiter in
            guard !isSpent, waiter.isReady() else { return true }
            waiter.resume()
            return false
        }
        waiters.insert(contentsOf: skipped, at: 0)
        isScheduled = false
        gateway.askForFlush()
        guard !waiters.isEmpty else { return }
        // Checking many waiters must not take most of the loop's time.
        let hasContinued = skipped.count < due.count
        schedule(
            after: hasContinued ? TurnScheduler.pause : TurnScheduler.idlePause + .microseconds(UInt64(waiters.count)))
    }
}
