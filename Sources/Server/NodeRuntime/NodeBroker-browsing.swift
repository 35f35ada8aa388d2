package import Primitives
package import QueueHost
import Replication

extension NodeBroker {
    /// Reads part of a queue's messages for browsing, without waiting for its shard; see `QueueService.readPiece`.
    package func readPiece(_ request: PieceRequest, of group: GroupID, _ answer: @escaping (PieceAnswer) -> Void) {
        lastPieceTicket += 1
        let ticket = lastPieceTicket
        pieceRequests[ticket] = answer
        shard.workers.run(for: group) { $0.queues.readPiece(request, of: group, ticket: ticket, now: .now) }
        setNeedsFlush()
    }
}
