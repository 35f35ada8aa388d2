import Foundation
import Glibc
import Primitives
import Synchronization

/// Writes log lines on a dedicated thread, so that a blocked pipe or a stalled disk does not block the callers.
final class LogThread: TextOutputStream, @unchecked Sendable {
    /// The most bytes that are buffered. Simultaneous elections of all queues can log tens of thousands of lines.
    private static let limit = 4 << 20
    private static let chunkSize = 16 << 10

    private let condition = NSCondition()
    // `condition` guards the next three properties.
    private var backlog = LineBacklog(limit: LogThread.limit)
    private var isWriting = false
    private var writtenChunks = 0

    private let output: DescriptorStream
    private let reportOmitted: @Sendable (Int) -> Void

    /// Starts the thread, which runs as long as the process.
    ///
    /// - Parameter reportOmitted: called on the log thread with the number of lines that a full buffer has dropped.
    init(_ output: DescriptorStream, reportOmitted: @escaping @Sendable (Int) -> Void) {
        self.output = output
        self.reportOmitted = reportOmitted
        let thread = Thread { self.run() }
        thread.name = "log output"
        thread.start()
        LogThread.allThreads.withLock { $0.append(self) }
    }

    /// Buffers a line, or counts it as dropped if the buffer is full.
    func write(_ line: String) {
        condition.lock()
        defer { condition.unlock() }
        backlog.append(line)
        condition.broadcast()
    }

    private func run() {
        while true {
            let batch = nextBatch()
            batch.text.withUnsafeBytes { write($0) }
            if batch.omitted > 0 { reportOmitted(batch.omitted) }
        }
    }

    /// Writes in chunks, so that `finishAll` can tell a slow reader from a stalled one.
    private func write(_ text: UnsafeRawBufferPointer) {
        for start in stride(from: 0, to: text.count, by: LogThread.chunkSize) {
            output.write(UnsafeRawBufferPointer(rebasing: text[start..<min(start + LogThread.chunkSize, text.count)]))
            condition.lock()
            writtenChunks += 1
            condition.unlock()
        }
    }

    private func nextBatch() -> LineBacklog.Portion {
        condition.lock()
        defer { condition.unlock() }
        isWriting = false
        if backlog.isEmpty { condition.broadcast() }
        while backlog.isEmpty { condition.wait() }
        isWriting = true
        return backlog.take()
    }

    // MARK: Process exit

    private static let allThreads = Mutex<[LogThread]>([])
    /// How long an exiting process waits for log output that makes no progress.
    private static let stallTimeout: TimeInterval = 1
    /// How long an exiting process waits for log output in total.
    private static let longestWait: TimeInterval = 10

    /// Waits until all buffered lines are written, the output stalls, or `longestWait` has passed.
    static func finishAll() {
        let end = Date(timeIntervalSinceNow: longestWait)
        for thread in allThreads.withLock({ $0 }) { thread.finish(until: end) }
    }

    private func finish(until end: Date) {
        condition.lock()
        defer { condition.unlock() }
        var lastChunkCount = writtenChunks
        var deadline = Date(timeIntervalSinceNow: LogThread.stallTimeout)
        while isWriting || !backlog.isEmpty {
            if condition.wait(until: min(deadline, end)) { continue }
            guard writtenChunks > lastChunkCount, Date() < end else { return }
            lastChunkCount = writtenChunks
            deadline = Date(timeIntervalSinceNow: LogThread.stallTimeout)
        }
    }
}

struct DescriptorStream: TextOutputStream, Sendable {
    /// The descriptor stays open until the process exits.
    let descriptor: CInt

    /// Writes a string with one system call, unless the write is partial.
    func write(_ string: String) {
        var string = string
        string.withUTF8 { write(UnsafeRawBufferPointer($0)) }
    }

    /// Writes all bytes. Gives up silently on an error such as a closed pipe.
    func write(_ bytes: UnsafeRawBufferPointer) {
        var rest = bytes
        while let start = rest.baseAddress, !rest.isEmpty {
            let count = Glibc.write(descriptor, start, rest.count)
            guard count < 0 else {
                rest = UnsafeRawBufferPointer(rebasing: rest[count...])
                continue
            }
            switch errno {
            case EINTR: continue
            case EAGAIN:
                // Another process that shares the descriptor has made it non-blocking.
                var writable = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&writable, 1, -1)
            default: return
            }
        }
    }
}
