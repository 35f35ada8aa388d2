import ArgumentParser
import ManagementClient
import ManagementFormat

/// Waits after a change of replicas, until the new replicas have the data or waiting cannot help.
struct MoveWait: ParsableArguments {
    /// How long the moves may show no progress before the command stops waiting for them.
    private static let stallLimit = Duration.seconds(10)
    private static let reportInterval = Duration.seconds(2)

    @Flag(help: "Return at once, without waiting until the replicas have moved.")
    var noWait = false

    @Option(help: "Seconds to wait for the replicas to move. Exits with 1 if they have not moved, or cannot move now.")
    var timeout = 3_600

    /// Waits for the moves of one queue, or of all queues. Returns false if they are not known to have finished.
    func run(_ client: ManagementClient, for queue: QueueCommand.Name? = nil) async -> Bool {
        guard !noWait else { return true }
        var progress = Progress()
        var pollInterval = Duration.milliseconds(20)
        do {
            while let moves = try await progress.pollMoves(client, for: queue.map { ($0.vhost, $0.name) }) {
                let now = ContinuousClock.now
                guard !moves.isBlocked, now - progress.lastProgressAt < Self.stallLimit,
                    (now - progress.startedAt).components.seconds < timeout
                else {
                    printError("not finished, and continuing in the background: \(moves). See 'warren status'")
                    return false
                }
                try? await Task.sleep(for: pollInterval)
                pollInterval = min(pollInterval * 2, .milliseconds(500))
            }
            return true
        } catch {
            printError("the change was made, but may not have finished: \(error). See 'warren status'")
            return false
        }
    }

    /// Follows the moves, and prints a line about them every few seconds.
    struct Progress {
        fileprivate let startedAt = ContinuousClock.now
        private var reportedAt = ContinuousClock.now
        private var lastMoves: PendingMoves?
        fileprivate private(set) var lastProgressAt = ContinuousClock.now

        /// Returns nil if all moves have finished.
        @discardableResult
        mutating func pollMoves(
            _ client: ManagementClient, for queue: (vhost: String, name: String)? = nil
        ) async throws(ManagementFailure) -> PendingMoves? {
            guard let moves = try await PendingMoves(client, for: queue) else { return nil }
            let now = ContinuousClock.now
            if moves.hasAdvanced(since: lastMoves) { lastProgressAt = now }
            lastMoves = moves
            if now - reportedAt >= MoveWait.reportInterval {
                reportedAt = now
                StandardError.write("waiting for \(moves) (\((now - startedAt).components.seconds) s)")
            }
            return moves
        }
    }
}
