/// Counts the unfinished steps that a reply waits for.
package final class Countdown {
    private var count = 0
    private var waiters: [() -> Void] = []

    func beginStep() { count += 1 }

    func endStep() {
        precondition(count > 0)
        count -= 1
        while count == 0 && !waiters.isEmpty { waiters.removeFirst()() }
    }

    /// Calls `done` when no step is unfinished, which may be at once.
    package func whenDone(_ done: @escaping () -> Void) {
        if count == 0 { done() } else { waiters.append(done) }
    }
}
