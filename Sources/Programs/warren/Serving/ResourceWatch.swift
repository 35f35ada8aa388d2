import Foundation
import Gateway
import Glibc
import NIOCore
import NIOPosix

/// Measures memory and disk four times a second, and returns freed memory to the system.
///
/// It has a thread of its own, because a sleeping task takes ten times as many wake-ups.
final class ResourceWatch: Sendable {
    private static let interval = DispatchTimeInterval.milliseconds(250)

    private let stopRequested = DispatchSemaphore(value: 0)
    private let threadExited = DispatchSemaphore(value: 0)

    /// - Parameters:
    ///   - loops: the node's event loops, whose heaps are trimmed.
    ///   - observe: is called on the thread with each reading.
    init(
        directory: String, memoryLimit: UInt64, loops: [any EventLoop],
        observe: @escaping @Sendable (ResourceReading) -> Void
    ) {
        let thread = Thread { [stopRequested, threadExited] in
            let managementLoops = Array(MultiThreadedEventLoopGroup.singleton.makeIterator())
            var memory = HeapTrimmer(limit: memoryLimit, loops: loops + managementLoops)
            var tick = 0
            repeat {
                var reading = ResourceReading(measuring: directory)
                if tick % 4 == 0, let used = reading.memoryUsed {
                    memory.trimIfDue(resident: used) {
                        reading = ResourceReading(measuring: directory)
                        return reading.memoryUsed ?? used
                    }
                }
                tick += 1
                observe(reading)
            } while stopRequested.wait(timeout: .now() + Self.interval) == .timedOut
            threadExited.signal()
        }
        thread.name = "resources"
        thread.start()
    }

    /// Returns when the thread no longer uses the event loops.
    func stop() async throws {
        stopRequested.signal()
        try await NIOThreadPool.singleton.runIfActive { [threadExited] in threadExited.wait() }
    }
}

func readText(_ path: String) -> String? { try? String(contentsOfFile: path, encoding: .utf8) }

extension ResourceReading {
    /// This process's memory and the free space of a directory's file system, now.
    init(measuring directory: String) {
        let pageSize = UInt64(clamping: sysconf(Int32(_SC_PAGESIZE)))
        let memory = readText("/proc/self/statm").flatMap { SystemMemory.resident(statm: $0, pageSize: pageSize) }
        var space = statvfs()
        // `f_bavail` is the space available without privileges, as in `df`. Some file systems report no blocks.
        let hasSpaceInfo = statvfs(directory, &space) == 0 && space.f_blocks > 0
        let free = hasSpaceInfo ? UInt64(space.f_bavail) * UInt64(space.f_frsize) : nil
        self.init(memoryUsed: memory, diskFree: free)
    }
}
