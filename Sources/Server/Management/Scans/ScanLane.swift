import Foundation
import Hummingbird

/// Runs expensive requests one at a time. It has a thread of its own, because rendering a long list would occupy one
/// of the few threads on which all other requests run.
package final class ScanLane: TaskExecutor {
    private let gate = TaskGate()
    private let queue = DispatchQueue(label: "management scans")
    private let waitLimit: Duration

    /// - Parameter waitLimit: a request that has waited longer is refused. Its client has probably given up and sent
    ///   another, and serving both would keep the lane overloaded.
    package init(waitLimit: Duration = .seconds(60)) { self.waitLimit = waitLimit }

    /// - Throws: 503 if the earlier requests took too long.
    package func run<Value>(_ body: () async throws -> Value) async throws -> Value {
        let deadline = ContinuousClock.now + waitLimit
        return try await gate.pass {
            guard ContinuousClock.now < deadline else {
                throw HTTPError(.serviceUnavailable, message: "the node is busy with other long requests")
            }
            return try await withTaskExecutorPreference(self) { try await body() }
        }
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

/// One lane for each kind of request that visits all queues, so that a long list delays no scrape or health check.
final class ScanLanes: Sendable {
    /// A request for fewer queues is cheap, and needs no lane.
    static let minQueueCount = 1_000
    /// How long another node's request may wait for its turn.
    static let peerWaitSeconds = 5

    let metrics = ScanLane()
    let detailedMetrics = ScanLane()
    let health = ScanLane()
    let summaries = ScanLane()
    let pages = ScanLane()
    let lists = ScanLane()
    let peers = ScanLane(waitLimit: .seconds(ScanLanes.peerWaitSeconds))
    /// Scans of the queues that this node leads, and the HTTP answers that it builds from any node's scans.
    let messageScans = LanePool(count: 4, waitLimit: .seconds(3))
    let messageLists = LanePool(count: 4, waitLimit: .seconds(20))
    /// These pools bound the memory for messages that are being imported or moved.
    let imports = LanePool(count: 2, waitLimit: .seconds(20))
    let moves = LanePool(count: 4, waitLimit: .seconds(20))
    /// Serializes the time slices of all scans.
    let slices = TaskGate()
}
