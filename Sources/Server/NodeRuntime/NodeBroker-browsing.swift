package import Primitives
package import QueueHost
import Replication

extension NodeBroker {
    /// Reads part of a queue's messages for browsing, without waiting for its shard; see `QueueService.readScanChunk`.
    package func readScanChunk(
        _ request: ScanChunkRequest, of group: GroupID, _ answer: @escaping (ScanChunkAnswer) -> Void
    ) {
        lastScanTicket += 1
        let ticket = lastScanTicket
        scanChunkRequests[ticket] = answer
        shard.workers.run(for: group) { $0.queues.readScanChunk(request, of: group, ticket: ticket, now: .now) }
        setNeedsFlush()
    }
}
