package import Primitives

/// Reads entries on a thread of its own, so that no event loop waits for a device.
package final class LogReader: @unchecked Sendable {
    /// What a request became: one result for each location, in its order.
    package typealias Completion = @Sendable ([Result<Entry, EntryReadFailure>]) -> Void

    private let disk: FileDisk
    private let monitor = Monitor()
    // Guarded by the monitor.
    private var requests = Ring<Request>()
    private var retired: [UInt32] = []
    private var isStopping = false
    private var thread: WorkerThread?

    private struct Request: Sendable {
        var locations: [EntryLocation]
        var completion: Completion
    }

    /// Bytes behind the last entry of a request that the kernel is asked to read ahead.
    package static let readAhead = 256 << 10

    /// Starts the thread.
    package init(disk: FileDisk) {
        self.disk = disk
        thread = WorkerThread(name: "log reader") { [self] in run() }
    }

    /// Queues a read, from any thread. `completion` is called on the reader's thread; after `shutdown` it never is.
    package func submit(_ locations: [EntryLocation], completion: @escaping Completion) {
        monitor.withLock {
            guard !isStopping else { return }
            requests.append(Request(locations: locations, completion: completion))
            monitor.signal()
        }
    }

    /// Gives up the descriptors of segments that were retired, from any thread: they would keep the space of files that
    /// are gone, and of a recycled one they show another segment.
    package func forget(_ segments: [UInt32]) {
        monitor.withLock {
            guard !isStopping else { return }
            retired += segments
            monitor.signal()
        }
    }

    /// Finishes the read under way, drops the rest, and ends the thread. Blocks; not from a completion.
    package func shutdown() {
        monitor.withLock {
            isStopping = true
            requests.removeAll()
            monitor.signal()
        }
        thread?.join()
        thread = nil
    }

    private func run() {
        var reader = EntryReader(disk: disk)
        while let (request, retired) = next() {
            for segment in retired { reader.forget(segment) }
            guard let request else { continue }
            let results = reader.read(request.locations)
            readAhead(behind: request.locations.last, with: &reader)
            request.completion(results)
        }
        reader.close()
    }

    private func readAhead(behind location: EntryLocation?, with reader: inout EntryReader<FileDisk>) {
        guard let location, location.offset > 0 else { return }
        do throws(DiskFailure) {
            let file = try reader.file(of: location.segment)
            disk.willNeed(file, at: Int(location.offset) + Int(location.length), count: LogReader.readAhead)
        } catch {
            // The read itself has reported it.
        }
    }

    private func next() -> (request: Request?, retired: [UInt32])? {
        monitor.withLock {
            while requests.isEmpty && retired.isEmpty && !isStopping { monitor.wait() }
            defer { retired = [] }
            return isStopping ? nil : (requests.popFirst(), retired)
        }
    }
}
