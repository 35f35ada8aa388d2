import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Keeps a forwarder's copy of its queue's `DeadLetterFloor` recent. An old one is safe, but costs the targets memory.
struct FloorReader {
    /// A few letters are not worth a log entry.
    private static let lettersPerReading = 256

    private(set) var latest: DeadLetterFloor?
    private var settledCount = FloorReader.lettersPerReading
    private var isReading = false

    mutating func noteSettled() { settledCount += 1 }

    mutating func readIfDue(from handle: QueueHandle, in session: SessionID) {
        guard !isReading, settledCount >= FloorReader.lettersPerReading,
            handle.gateway.node.topology.isEnabled(.deadLetterFloors), !handle.gateway.planted(.sendsNoFloor)
        else { return }
        (isReading, settledCount) = (true, 0)
        handle.client.readFloor(session)
        handle.markDirty()
    }

    mutating func receive(_ floor: DeadLetterFloor) { (latest, isReading) = (floor, false) }
}
