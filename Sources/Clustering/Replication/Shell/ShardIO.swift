import LogStore
import NIOCore
import NIOPosix
import Primitives

/// The threads that all shards of a node share for their disk and snapshot work.
struct ShardIO: Sendable {
    let writer: LogWriter
    let reader: LogReader
    /// Nil if the machine has no place for it.
    let memory: MemoryFile?
    /// Encodes and decodes snapshots.
    let snapshotThread = NIOThreadPool(numberOfThreads: 1)
    /// Writes small files such as `counts`, which must not wait for a large snapshot.
    let fileThread = NIOThreadPool(numberOfThreads: 1)

    /// Starts the log writes, disk reads and snapshot work that a shard's tick has asked for.
    ///
    /// - Parameter answer: called on another thread with a closure that passes a result to the shard.
    func perform(_ output: ShardOutput, answer: @escaping @Sendable (@escaping @Sendable (Shard) -> Void) -> Void) {
        if !output.records.isEmpty {
            let isWorker = ShardLayout.shard(ofTicket: output.ticket) > 0
            writer.submit(output.records, ticket: output.ticket, computesChecksums: isWorker)
        }
        if !output.releases.isEmpty { writer.release(output.releases) }
        for request in output.reads {
            if let bodies = request.bodies {
                reader.submit(bodies: bodies) { [id = request.id] outcome in
                    answer { $0.at(.now).entryLoader.bodiesRead(id, outcome) }
                }
                continue
            }
            reader.submit(request.locations) { results in
                let result = ReadRequest.readablePrefix(of: results)
                answer { $0.readCompleted(request.id, result, now: .now) }
            }
        }
        for work in output.snapshotWork {
            snapshotThread.submit { _ in
                let result = work.run()
                answer { $0.at(.now).snapshotJobs.finished(work.id, result) }
            }
        }
    }
}

/// Calls a shard's `tick` at its next deadline. It is confined to the shard's event loop.
final class ShardTimer {
    private let eventLoop: any EventLoop
    private var timer: Scheduled<Void>?
    private(set) var deadline = Instant.distantFuture
    private var isCancelled = false

    init(on eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Schedules `action` for `time`, in place of the previous one.
    func set(_ time: Instant, _ action: @escaping () -> Void) {
        guard !isCancelled else { return }
        timer?.cancel()
        deadline = time
        let delay = TimeAmount.nanoseconds(Int64(clamping: (time - .now).nanoseconds))
        timer = eventLoop.assumeIsolatedUnsafeUnchecked().scheduleTask(in: delay) {
            self.deadline = .distantFuture
            action()
        }
    }

    func cancel() {
        isCancelled = true
        timer?.cancel()
    }
}
