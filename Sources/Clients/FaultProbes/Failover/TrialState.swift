import Bench
import NIOCore

/// The state that the clients of one queue of a trial share on their event loop.
final class TrialState: @unchecked Sendable {
    var ledger: TrialLedger
    let body: MessageBody
    let queue: String
    let run: UInt32
    /// Whether messages are being published, so that confirms and deliveries are expected.
    var isPublishing = false

    init(queue: String, run: UInt32, bodySize: Int, target: FailoverTarget) {
        self.queue = queue
        self.run = run
        ledger = TrialLedger(run: run, target: target)
        body = MessageBody(size: bodySize)
    }

    var backlogQueue: String { queue + "-backlog" }
    var redeclaredQueue: String { queue + "-redeclared" }
    /// The client ID of the MQTT session that is offline until the end of the trial.
    var offlineSession: String { queue }

    /// Waits for a condition, and returns false after `timeout` seconds without a confirm or a delivery.
    func wait(
        on eventLoop: any EventLoop, timeout: Double, until condition: @escaping @Sendable () -> Bool
    ) async throws -> Bool {
        while true {
            let (isMet, lastProgress) = try await eventLoop.submit { (condition(), self.ledger.progress) }.get()
            if isMet { return true }
            let hasProgressed = try await Bench.wait(on: eventLoop, seconds: timeout) {
                condition() || self.ledger.progress != lastProgress
            }
            guard hasProgressed else { return false }
        }
    }
}
