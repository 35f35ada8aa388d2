import CPlatform
import LogStore
import NIOCore
import NIOPosix
import Primitives
import QueueHost
import Replication
import StreamLog

/// Runs I/O jobs on stream files, in order, on a thread that starts with the first job.
final class StreamFileThread {
    /// Only the I/O thread uses this, which makes it safe to send.
    private struct Files: @unchecked Sendable {
        let store: StreamStore<FileDisk>
    }

    private let files: Files
    private let eventLoop: any EventLoop
    private let thread = NIOThreadPool(numberOfThreads: 1)
    private var isStarted = false
    private var isStopped = false
    private var lastRead = Instant.zero

    init(disk: FileDisk, eventLoop: any EventLoop) {
        files = Files(store: StreamStore(disk: disk))
        self.eventLoop = eventLoop
    }

    /// - Parameter finished: called on the event loop for each job.
    func run(_ jobs: [StreamJob], _ finished: @escaping (UInt64, StreamJob.Result) -> Void) {
        guard !isStopped else { return }
        if !isStarted { thread.start() }
        isStarted = true
        let files = files
        let loop = eventLoop
        let finished = NIOLoopBound(finished, eventLoop: eventLoop)
        for job in jobs {
            if case .read = job.work { retainFreedMemory() }
            thread.submit { state in
                guard state == .active else { return }
                let result = job.run(on: files.store)
                loop.execute { finished.value(job.id, result) }
            }
        }
    }

    /// Makes the allocator keep freed memory during reads. An idle node returns it to the system immediately, so a
    /// replay would cause page faults for every buffer.
    private func retainFreedMemory() {
        let now = Instant.now
        guard now - lastRead > .milliseconds(200) else { return }
        lastRead = now
        warren_keep_free_memory(1)
    }

    /// Drops the waiting jobs. Nothing is lost, because the log keeps whatever the files have not synced.
    ///
    /// - Returns: a future that completes when the current job has finished.
    func stop() -> EventLoopFuture<Void> {
        isStopped = true
        let promise = eventLoop.makePromise(of: Void.self)
        thread.shutdownGracefully { _ in promise.succeed() }
        return promise.futureResult
    }
}
