import Primitives
import Topology

/// Batches the spool writes of an event loop into rounds, so that a message for many queues is stored once. A spool is
/// a copy, in the cluster metadata, of the messages for a node-local queue on an unreachable node.
final class SpoolRounds {
    /// One round of writes. Its appends are proposed one after another.
    private struct Round {
        let gateway: GatewayContext
        /// The handles keep their writers alive.
        var handles: [QueueHandle] = []
        var backlogs: [SpoolAppend.Backlog] = []
        /// The distinct chunks, which `backlogs` refer to by index.
        var chunkTable: [Bytes] = []

        var writers: [SpoolWriter] { handles.compactMap { $0.ownerMonitor?.spool } }
    }

    private var dueHandles: [QueueHandle] = []
    private var isWriting = false

    func addToNextRound(_ handle: QueueHandle) {
        dueHandles.append(handle)
        guard !isWriting else { return }
        isWriting = true
        // Defer the round, because the caller may be submitting commands that must share a batch.
        handle.gateway.node.schedule(after: .zero) { [self] in begin() }
    }

    private func begin() {
        invariant(isWriting, "a round in progress keeps another from being scheduled")
        guard let gateway = dueHandles.first?.gateway else {
            isWriting = false
            return
        }
        var round = Round(gateway: gateway)
        var chunkIndices: [Bytes: Int] = [:]
        var size = 0
        let handles = dueHandles
        dueHandles = []
        for handle in handles {
            guard let writer = handle.ownerMonitor?.spool, let (chunks, offset) = writer.beginRound() else { continue }
            if gateway.planted(.spooledForEachQueue) { (chunkIndices, size) = ([:], size + offset) }
            let newChunks = Set(chunks.filter { chunkIndices[$0] == nil })
            let neededBytes = newChunks.reduce(0) { $0 + $1.count + Spools.chunkOverhead }
            guard gateway.node.topology.spools.hasRoom(for: size + neededBytes) else {
                writer.endRound()
                continue
            }
            size += neededBytes
            let indices = chunks.map { chunk in
                if let existingIndex = chunkIndices[chunk] { return existingIndex }
                chunkIndices[chunk] = round.chunkTable.count
                round.chunkTable.append(chunk)
                return round.chunkTable.count - 1
            }
            round.handles.append(handle)
            round.backlogs.append(SpoolAppend.Backlog(spool: writer.id, offset: offset, chunks: indices))
        }
        writeNext(of: round)
    }

    private func writeNext(of round: Round) {
        var remainingRound = round
        let spools = round.gateway.node.topology.spools
        // A spool that has missed a chunk accepts no later chunks.
        remainingRound.backlogs.removeAll { spools.length(of: $0.spool) != $0.offset }
        let append = SpoolAppend(taking: &remainingRound.backlogs, of: round.chunkTable)
        guard !append.isEmpty else { return end(round) }
        propose(append, of: remainingRound)
    }

    private func propose(_ append: SpoolAppend, of round: Round) {
        round.gateway.node.propose(.appendToSpools(append)) { [self] result in
            guard case .failure = result else { return writeNext(of: round) }
            for writer in round.writers { writer.noteTimeout() }
            guard !round.writers.allSatisfy(\.isAnswered) else { return end(round) }
            round.gateway.node.schedule(after: .milliseconds(100)) { [self] in propose(append, of: round) }
        }
    }

    private func end(_ round: Round) {
        for handle in round.handles {
            handle.ownerMonitor?.spool?.endRound()
            handle.checkOwnerReachability()
        }
        begin()
    }
}
