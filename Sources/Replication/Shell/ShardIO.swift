import LogStore
import NIOCore
import NIOPosix
import Primitives

/// The threads that all shards of a node share for their disk and snapshot work.
struct ShardIO: Sendable {
    let writer: LogWriter
    let reader: LogReader
    /// Encodes and decodes snapshots.
    let snapshotThread = NIOThreadPool(numberOfThreads: 1)

    /// Starts the work of a tick.
    ///
    /// - Parameter answer: is called on another thread with each input that the shard has to be given.
    func perform(_ output: ShardOutput, answer: @escaping @Sendable (@escaping @Sendable (Shard) -> Void) -> Void) {
        if !output.records.isEmpty {
            let isWorker = ShardLayout.shard(ofTicket: output.ticket) > 0
            writer.submit(output.records, ticket: output.ticket, computesChecksums: isWorker)
        }
        if !output.releases.isEmpty { writer.release(output.releases) }
        for request in output.reads {
            reader.submit(request.locations) { results in
                let result = ReadRequest.readablePrefix(of: results)
                answer { $0.entryLoader.readCompleted(request.id, result, now: .now) }
            }
        }
        for work in output.snapshotWork {
            snapshotThread.submit { _ in
                let result = work.run()
                answer { $0.snapshotJobs.finished(work.id, result, now: .now) }
            }
        }
    }
}

/// Calls a shard's `tick` at its next deadline. It is confined to the shard's event loop.
final class ShardTimer {
    private let eventLoop: any EventLoop
    private var timer: Scheduled<Void>?
    private var deadline = Instant.distantFuture

    init(on eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Has `action` run at `time`, unless the timer fires earlier anyway.
    func fire(by time: Instant, _ action: @escaping () -> Void) {
        guard time < deadline else { return }
        timer?.cancel()
        deadline = time
        let delay = TimeAmount.nanoseconds(Int64(clamping: (time - .now).nanoseconds))
        timer = eventLoop.assumeIsolatedUnsafeUnchecked().scheduleTask(in: delay) {
            self.deadline = .distantFuture
            action()
        }
    }

    func cancel() { timer?.cancel() }
}
