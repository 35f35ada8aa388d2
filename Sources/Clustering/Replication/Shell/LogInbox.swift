import LogStore
import Logging
import NIOCore
import Primitives
import Synchronization

/// Forwards completions and other callbacks from the log writer's thread to the shards that they concern.
final class LogInbox: Sendable {
    private let eventLoop: any EventLoop
    private let waitingCompletions = Mutex<[LogCompletion]>([])
    let node = Mutex<UncheckedReference<ReplicationNode>?>(nil)
    let workers = Mutex<[WorkerLoop]>([])

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    func completed(_ completions: [LogCompletion]) {
        let workers = workers.withLock { $0 }
        guard !workers.isEmpty else { return completedOnMainShard(completions) }
        let parts = ShardLayout.divide(completions, workers: workers.count)
        if !parts[0].isEmpty { completedOnMainShard(parts[0]) }
        for (worker, workerCompletions) in zip(workers, parts.dropFirst()) where !workerCompletions.isEmpty {
            worker.completed(workerCompletions)
        }
    }

    private func completedOnMainShard(_ completions: [LogCompletion]) {
        let isFirst = waitingCompletions.withLock { list in
            let isFirst = list.isEmpty
            if isFirst { list = completions } else { list += completions }
            return isFirst
        }
        guard isFirst else { return }
        eventLoop.execute { [self] in
            let completions = waitingCompletions.withLock { list in
                defer { list = [] }
                return list
            }
            node.withLock { $0 }?.value.driver.logCompleted(completions)
        }
    }

    func asked(_ locations: [EntryLocation], answer: @escaping @Sendable ([Bool]) -> Void) {
        onNode { $0.driver.answerLiveness(of: locations, answer) }
    }

    func relocated(_ relocations: [Relocation]) { onNode { $0.driver.relocated(relocations) } }

    func spaceChanged(_ space: LogSpace) {
        onNode { node in
            let metadata: Logger.Metadata = ["directory": "\(node.configuration.directory)"]
            switch space {
            case .sufficient: node.logger.notice("the disk has space for the log again", metadata: metadata)
            case .short:
                node.logger.error(
                    """
                    the disk is full: cannot allocate another log segment; writes continue in the preallocated segments
                    """,
                    metadata: metadata)
            case .exhausted:
                node.logger.error("the disk is full: this node stores nothing until space is freed", metadata: metadata)
            }
            node.driver.logSpaceChanged(space)
        }
    }

    func scrubbed(_ report: ScrubReport) {
        onNode { node in
            for problem in report.problems {
                node.logger.error(
                    "a sealed log segment is damaged; moving its live entries to another segment",
                    metadata: [
                        "segment": "\(report.segment)", "offset": "\(problem.offset ?? 0)",
                        "problem": "\(problem.what)",
                    ])
            }
            node.driver.foundDamage(report)
        }
    }

    private func onNode(_ body: @escaping @Sendable (ReplicationNode) -> Void) {
        eventLoop.execute { [self] in
            if let node = node.withLock({ $0 })?.value { body(node) }
        }
    }

    func failed(_ reason: String) {
        onNode { node in
            node.onFailure(
                "cannot write the log in \(node.configuration.directory): \(reason). Recent writes may not "
                    + "have reached the disk: check the disk, then start the node again")
        }
    }
}
