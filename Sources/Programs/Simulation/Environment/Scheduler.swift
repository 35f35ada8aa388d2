import Primitives

/// The virtual clock and its pending events. Events run in order of time, and then in order of scheduling.
final class Scheduler {
    private struct Event {
        var time: UInt64
        var sequence: UInt64
        /// The index into `actions`, so that moving an event in the heap needs no reference counting.
        var slot: Int
    }

    /// The work of an event. A process's action runs only while the process is alive and its thread is not paused.
    private struct Action {
        var process: SimulatedProcess?
        var threadKind = SimulatedProcess.ThreadKind.loop
        var run: () -> Void
    }

    private var heap: [Event] = []
    private var actions: [Action?] = []
    private var freeSlots: [Int] = []
    private var sequence: UInt64 = 0
    private(set) var now: Instant

    private(set) var count: UInt64 = 0

    init(start: Instant) { now = start }

    func at(_ time: Instant, _ action: @escaping () -> Void) { add(Action(run: action), at: time) }

    func at(
        _ time: Instant, _ threadKind: SimulatedProcess.ThreadKind, of process: SimulatedProcess,
        _ action: @escaping () -> Void
    ) { add(Action(process: process, threadKind: threadKind, run: action), at: time) }

    private func add(_ action: Action, at time: Instant) {
        sequence += 1
        let slot: Int
        if let free = freeSlots.popLast() {
            slot = free
            actions[slot] = action
        } else {
            slot = actions.count
            actions.append(action)
        }
        heap.append(Event(time: max(time, now).nanoseconds, sequence: sequence, slot: slot))
        var child = heap.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            guard precedes(child, parent) else { break }
            heap.swapAt(child, parent)
            child = parent
        }
    }

    func after(_ delay: Interval, _ action: @escaping () -> Void) { at(now + delay, action) }

    /// Runs the next event. If none is due by `limit`, advances the clock to `limit` and returns false.
    func step(until limit: Instant) -> Bool {
        guard let first = heap.first, first.time <= limit.nanoseconds else {
            now = limit
            return false
        }
        let last = heap.removeLast()
        if !heap.isEmpty {
            heap[0] = last
            siftDown()
        }
        now = Instant(nanoseconds: first.time)
        count += 1
        let action = actions[first.slot].take()
        freeSlots.append(first.slot)
        guard let action else { return true }
        if let process = action.process { process.enter(action.threadKind, action.run) } else { action.run() }
        return true
    }

    func clear() {
        heap = []
        actions = []
        freeSlots = []
    }

    private func precedes(_ a: Int, _ b: Int) -> Bool {
        (heap[a].time, heap[a].sequence) < (heap[b].time, heap[b].sequence)
    }

    private func siftDown() {
        var parent = 0
        while true {
            var earliest = parent
            for child in 2 * parent + 1...2 * parent + 2 where child < heap.count && precedes(child, earliest) {
                earliest = child
            }
            if earliest == parent { return }
            heap.swapAt(parent, earliest)
            parent = earliest
        }
    }
}
