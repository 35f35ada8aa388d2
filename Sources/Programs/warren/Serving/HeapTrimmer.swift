import CPlatform
import Gateway
import Glibc
import NIOCore

/// Gives memory that a node no longer needs back to the system, when it has little else to do or is short of it.
struct HeapTrimmer {
    /// Half of what the start runs of the program and its libraries is never run again, and need not stay mapped.
    private static let startSeconds = 10
    /// Between trimmings that no growth asks for, at least.
    private static let leastPauseSeconds = 5.0
    /// A trimming locks the heap for each of its holes, given back before or not: 11 ms for those of 5,000 connections.
    /// One that brought nothing is followed by a pause of so many times its length.
    private static let pausePerFruitlessSecond = 5_000.0

    private let loops: [any EventLoop]
    private var trimming: HeapTrimming
    private var seconds = 0
    private var isStarting = true
    private var wasQuiet = false
    private var busy = processorSeconds()
    /// What is freed behind a trimming leaves the resident set as it is, so a quiet node also trims without growth.
    private var nextTrimming = ContinuousClock.now

    /// - Parameters:
    ///   - limit: resident bytes at which publishers have to wait.
    ///   - loops: those whose threads' heaps are cut at their ends.
    init(limit: UInt64, loops: [any EventLoop]) {
        trimming = HeapTrimming(limit: limit)
        self.loops = loops
    }

    /// Called once a second, off the event loops.
    /// - Parameters:
    ///   - resident: bytes.
    ///   - measure: the resident bytes; called behind a trimming.
    mutating func trimIfDue(resident: UInt64, measure: () -> UInt64) {
        let load = processorSeconds() - busy
        busy += load
        let isQuiet = load < 0.1
        if isStarting && seconds >= HeapTrimmer.startSeconds && isQuiet {
            isStarting = false
            warren_release_program()
        }
        seconds += 1
        // The reader of stream files may have turned this on, too.
        if isQuiet || wasQuiet { warren_keep_free_memory(isQuiet ? 0 : 1) }
        wasQuiet = isQuiet
        guard trimming.isDue(resident: resident, load: load) || (isQuiet && nextTrimming <= .now) else { return }

        let began = processorSeconds()
        warren_trim_heap()
        let took = processorSeconds() - began
        for loop in loops { loop.execute { warren_trim_thread() } }
        let left = measure()
        trimming.trimmed(resident: left)
        let pause = left + (1 << 20) <= resident ? 0 : took * HeapTrimmer.pausePerFruitlessSecond
        nextTrimming = .now + .seconds(max(HeapTrimmer.leastPauseSeconds, pause))
    }
}

/// What the process has used of the processors so far.
private func processorSeconds() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
}
