import Foundation
import HTTPTypes
import Hummingbird
import LocalCluster

/// Runs the page's actions one at a time. They block, so they stay off the threads that answer requests.
actor ActionQueue {
    private final class BlockingExecutor: TaskExecutor {
        private let queue = DispatchQueue(label: "actions")

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        }
    }

    private static let pendingLimit = 16

    private let executor = BlockingExecutor()
    private var lastTask: Task<Void, any Error>?
    private var pendingCount = 0
    private var isClosed = false

    func run(_ action: @escaping @Sendable () async throws -> Void) async throws(HTTPError) {
        guard pendingCount < ActionQueue.pendingLimit else {
            throw HTTPError(.tooManyRequests, message: "too many actions are waiting")
        }
        pendingCount += 1
        defer { pendingCount -= 1 }
        let task = Task.detached(executorPreference: executor) { [lastTask] in
            _ = await lastTask?.result
            guard await !self.isClosed else { throw LocalFailure.failed("the UI is stopping") }
            try await action()
        }
        lastTask = task
        do { try await task.value } catch {
            // The action has consumed a signal that is meant for the whole process.
            if case LocalFailure.interrupted(let signal) = error { kill(getpid(), signal) }
            throw HTTPError(.conflict, message: "\(error)")
        }
    }

    /// Reaps exited child processes, unless an action is running, which may need their exit status.
    func reapChildren() {
        while pendingCount == 0 && waitpid(-1, nil, WNOHANG) > 0 {}
    }

    /// Waits for the running action, and refuses all others.
    func close() async {
        isClosed = true
        _ = await lastTask?.result
    }
}
