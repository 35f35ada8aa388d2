import Foundation
import Glibc
import Primitives
import Synchronization

/// Writes a log from a thread of its own: a reader that hangs, or a disk that stands still, holds up nobody who logs.
final class LogThread: TextOutputStream, @unchecked Sendable {
    /// Bytes that wait at most: some ten thousand lines, as elections of all queues may bring at once.
    private static let limit = 4 << 20
    private static let partSize = 16 << 10

    private let condition = NSCondition()
    // Guarded by the condition.
    private var backlog = LineBacklog(limit: LogThread.limit)
    private var isWriting = false
    /// Parts that were taken so far.
    private var taken = 0

    private let output: DescriptorStream
    private let reportOmitted: @Sendable (Int) -> Void

    /// Starts the thread, which runs as long as the process.
    ///
    /// - Parameter reportOmitted: called on the thread: so many lines found no room, and there is some again.
    init(_ output: DescriptorStream, reportOmitted: @escaping @Sendable (Int) -> Void) {
        self.output = output
        self.reportOmitted = reportOmitted
        let thread = Thread { self.run() }
        thread.name = "log output"
        thread.start()
        LogThread.all.withLock { $0.append(self) }
    }

    /// Queues a line, or counts it where there is no room.
    func write(_ line: String) {
        condition.lock()
        defer { condition.unlock() }
        backlog.append(line)
        condition.broadcast()
    }

    private func run() {
        while true {
            let batch = next()
            batch.text.withUnsafeBytes { write($0) }
            if batch.omitted > 0 { reportOmitted(batch.omitted) }
        }
    }

    /// In parts, so that the end of the process sees whether somebody takes them.
    private func write(_ text: UnsafeRawBufferPointer) {
        for start in stride(from: 0, to: text.count, by: LogThread.partSize) {
            output.write(UnsafeRawBufferPointer(rebasing: text[start..<min(start + LogThread.partSize, text.count)]))
            condition.lock()
            taken += 1
            condition.unlock()
        }
    }

    private func next() -> LineBacklog.Portion {
        condition.lock()
        defer { condition.unlock() }
        isWriting = false
        if backlog.isEmpty { condition.broadcast() }
        while backlog.isEmpty { condition.wait() }
        isWriting = true
        return backlog.take()
    }

    // MARK: The end of the process

    private static let all = Mutex<[LogThread]>([])
    /// How long the end of the process waits for somebody who reads nothing of a log.
    private static let stallTimeout: TimeInterval = 1
    /// How long it waits for those who do.
    private static let longestWait: TimeInterval = 10

    /// Waits until everything is written, as long as somebody takes it.
    static func finishAll() {
        let end = Date(timeIntervalSinceNow: longestWait)
        for thread in all.withLock({ $0 }) { thread.finish(until: end) }
    }

    private func finish(until end: Date) {
        condition.lock()
        defer { condition.unlock() }
        var seen = taken
        var deadline = Date(timeIntervalSinceNow: LogThread.stallTimeout)
        while isWriting || !backlog.isEmpty {
            if condition.wait(until: min(deadline, end)) { continue }
            guard taken > seen, Date() < end else { return }
            seen = taken
            deadline = Date(timeIntervalSinceNow: LogThread.stallTimeout)
        }
    }
}

/// An open file, pipe or terminal.
struct DescriptorStream: TextOutputStream, Sendable {
    /// Open as long as the process runs.
    let descriptor: CInt

    /// Writes a text with one system call, if the system takes it whole.
    func write(_ string: String) {
        var string = string
        string.withUTF8 { write(UnsafeRawBufferPointer($0)) }
    }

    /// Writes all of it, unless nobody can take it any more.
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
                // Whoever shares it has it not wait.
                var writable = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&writable, 1, -1)
            default: return
            }
        }
    }
}
