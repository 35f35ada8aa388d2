package import Primitives

/// Reads entries on a dedicated thread, so that event loops never block on disk I/O.
package final class LogReader: @unchecked Sendable {
    /// Receives one result for each requested location, in the same order.
    package typealias Completion = @Sendable ([Result<Entry, EntryReadFailure>]) -> Void

    private let disk: FileDisk
    private let monitor = Monitor()
    // `monitor` is the lock for the queues and the flag below.
    private var requests = Ring<Request>()
    private var retiredSegments: [UInt32] = []
    private var isStopping = false
    private var thread: WorkerThread?

    private enum Request: Sendable {
        case entries([EntryLocation], Completion)
        case bodies(BodyRead, @Sendable (BodyRead.Outcome) -> Void)
    }

    /// The number of bytes after a request's last entry that the kernel is asked to read ahead.
    package static let readAhead = 256 << 10

    package init(disk: FileDisk) {
        self.disk = disk
        thread = WorkerThread(name: "log reader") { [self] in run() }
    }

    /// Queues a read from any thread. `completion` is called on the reader's thread, but never after `shutdown`.
    package func submit(_ locations: [EntryLocation], completion: @escaping Completion) {
        enqueue(.entries(locations, completion))
    }

    /// Queues a read of individual message bodies. `completion` is called as for a read of entries.
    package func submit(bodies: BodyRead, completion: @escaping @Sendable (BodyRead.Outcome) -> Void) {
        enqueue(.bodies(bodies, completion))
    }

    private func enqueue(_ request: Request) {
        monitor.withLock {
            guard !isStopping else { return }
            requests.append(request)
            monitor.signal()
        }
    }

    /// Closes the files of segments that compaction has removed. An open descriptor would pin a deleted file's space,
    /// or read another segment's data from a reused file. Thread-safe.
    package func forget(_ segments: [UInt32]) {
        monitor.withLock {
            guard !isStopping else { return }
            retiredSegments += segments
            monitor.signal()
        }
    }

    /// Finishes the current read, drops queued requests and joins the thread. Do not call it from a completion.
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
        while let (request, retiredSegments) = next() {
            for segment in retiredSegments { reader.forget(segment) }
            switch request {
            case .entries(let locations, let completion)?:
                let results = reader.read(locations)
                readAhead(after: locations.last, with: &reader)
                completion(results)
            case .bodies(let bodies, let completion)?: completion(reader.readBodies(bodies))
            case nil: break
            }
        }
        reader.close()
    }

    private func readAhead(after location: EntryLocation?, with reader: inout EntryReader<FileDisk>) {
        guard let location, location.offset > 0 else { return }
        do throws(DiskFailure) {
            let file = try reader.file(of: location.segment)
            disk.willNeed(file, at: Int(location.offset) + Int(location.length), count: LogReader.readAhead)
        } catch {
            // Prefetching is optional, and the preceding read has already reported that the file cannot be opened.
        }
    }

    private func next() -> (request: Request?, retiredSegments: [UInt32])? {
        monitor.withLock {
            while requests.isEmpty && retiredSegments.isEmpty && !isStopping { monitor.wait() }
            defer { retiredSegments = [] }
            return isStopping ? nil : (requests.popFirst(), retiredSegments)
        }
    }
}
