import CPlatform
import Gateway
import Glibc
import NIOCore

/// Returns freed memory to the system when the node is idle or short of memory.
struct HeapTrimmer {
    /// The uptime at which code pages are released. Half of the code that runs at startup never runs again.
    private static let startupSeconds = 10
    /// The minimum interval between trims that are not caused by heap growth.
    private static let minimumPauseSeconds = 5.0
    /// A trim that frees nothing is followed by a pause of this multiple of its duration. A trim locks the heap while
    /// it visits all free blocks, even those already returned: 11 ms for the blocks left by 5,000 connections.
    private static let pausePerFruitlessSecond = 5_000.0

    private let loops: [any EventLoop]
    private var trimming: HeapTrimming
    private var seconds = 0
    private var isStarting = true
    private var wasQuiet = false
    private var cpuSeconds = processorSeconds()
    /// The next time at which an idle node trims without heap growth, because freed memory otherwise stays resident.
    private var nextIdleTrim = ContinuousClock.now

    /// - Parameters:
    ///   - limit: the resident bytes at which publishers are blocked.
    ///   - loops: the event loops whose per-thread heaps are shrunk too.
    init(limit: UInt64, loops: [any EventLoop]) {
        trimming = HeapTrimming(limit: limit)
        self.loops = loops
    }

    /// Trims the heap if necessary. Must be called once a second, off the event loops.
    /// - Parameters:
    ///   - resident: the resident set size in bytes.
    ///   - measure: returns the resident set size after a trim.
    mutating func trimIfDue(resident: UInt64, measure: () -> UInt64) {
        let load = processorSeconds() - cpuSeconds
        cpuSeconds += load
        let isQuiet = load < 0.1
        if isStarting && seconds >= HeapTrimmer.startupSeconds && isQuiet {
            isStarting = false
            warren_release_program()
        }
        seconds += 1
        // The allocator keeps free memory only under load. The stream reader also turns that on, so reset it.
        if isQuiet || wasQuiet { warren_keep_free_memory(isQuiet ? 0 : 1) }
        wasQuiet = isQuiet
        guard trimming.isDue(resident: resident, load: load) || (isQuiet && nextIdleTrim <= .now) else { return }

        let cpuSecondsBefore = processorSeconds()
        warren_trim_heap()
        let trimSeconds = processorSeconds() - cpuSecondsBefore
        for loop in loops { loop.execute { warren_trim_thread() } }
        let residentAfterTrim = measure()
        trimming.trimmed(resident: residentAfterTrim)
        let pause = residentAfterTrim + (1 << 20) <= resident ? 0 : trimSeconds * HeapTrimmer.pausePerFruitlessSecond
        nextIdleTrim = .now + .seconds(max(HeapTrimmer.minimumPauseSeconds, pause))
    }
}

private func processorSeconds() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
}
