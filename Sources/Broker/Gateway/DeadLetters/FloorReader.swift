import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Refreshes a source queue's `DeadLetterFloor`, which tells target queues which dead-letter numbers they no longer
/// need for deduplication. A stale floor is safe, but costs the targets memory.
struct FloorReader {
    /// Each read writes a log entry, so the floor is read only after this many settled dead letters.
    private static let settledPerRead = 256

    private(set) var latest: DeadLetterFloor?
    private var settledCount = FloorReader.settledPerRead
    private var isReading = false

    mutating func noteSettled() { settledCount += 1 }

    mutating func readIfDue(from handle: QueueHandle, in session: SessionID) {
        guard !isReading, settledCount >= FloorReader.settledPerRead,
            handle.gateway.node.topology.isEnabled(.deadLetterFloors), !handle.gateway.planted(.sendsNoFloor)
        else { return }
        (isReading, settledCount) = (true, 0)
        handle.client.readFloor(session)
        handle.markDirty()
    }

    mutating func receive(_ floor: DeadLetterFloor) { (latest, isReading) = (floor, false) }
}
