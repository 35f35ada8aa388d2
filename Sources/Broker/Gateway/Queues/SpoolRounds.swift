import Primitives
import Topology

/// Batches the spool writes of an event loop into rounds, so that a message for many queues is stored once. A spool is
/// a copy, in the cluster metadata, of the messages for a node-local queue on an unreachable node.
final class SpoolRounds {
    /// One round of writes. Its appends are proposed one after another.
    private struct Round {
        let gateway: GatewayLoop
        /// The handles keep their writers alive.
        var handles: [QueueHandle] = []
        var backlogs: [SpoolAppend.Backlog] = []
        /// The distinct chunks, which `backlogs` refer to by index.
        var table: [Bytes] = []

        var writers: [SpoolWriter] { handles.compactMap { $0.ownerWatch?.spool } }
        var isShared: Bool { gateway.node.topology.isEnabled(.sharedSpools) && !gateway.planted(.spoolsEachCopy) }
    }

    private var due: [QueueHandle] = []
    private var isWriting = false

    /// Includes a queue's `SpoolWriter` in the next round.
    func enlist(_ handle: QueueHandle) {
        due.append(handle)
        guard !isWriting else { return }
        isWriting = true
        // Defer the round, because the caller may be submitting commands that must share a batch.
        handle.gateway.node.schedule(after: .zero) { [self] in begin() }
    }

    private func begin() {
        invariant(isWriting, "a round in progress keeps another from being scheduled")
        guard let gateway = due.first?.gateway else {
            isWriting = false
            return
        }
        var round = Round(gateway: gateway)
        var numbers: [Bytes: Int] = [:]
        var size = 0
        let handles = due
        due = []
        for handle in handles {
            guard let writer = handle.ownerWatch?.spool, let (chunks, offset) = writer.beginRound() else { continue }
            let isShared = round.isShared
            let new = isShared ? Set(chunks.filter { numbers[$0] == nil }).map(\.count) : chunks.map(\.count)
            let needed = new.reduce(0, +) + (isShared ? new.count * Spools.chunkOverhead : 0)
            guard gateway.node.topology.spools.hasRoom(for: size + needed) else {
                writer.endRound()
                continue
            }
            size += needed
            let indices = chunks.map { chunk in
                if let known = numbers[chunk] { return known }
                numbers[chunk] = round.table.count
                round.table.append(chunk)
                return round.table.count - 1
            }
            round.handles.append(handle)
            round.backlogs.append(SpoolAppend.Backlog(spool: writer.id, offset: offset, chunks: indices))
        }
        writeNext(of: round)
    }

    private func writeNext(of round: Round) {
        var rest = round
        let spools = round.gateway.node.topology.spools
        // A spool that has missed a chunk accepts no later chunks.
        rest.backlogs.removeAll { spools.length(of: $0.spool) != $0.offset }
        let append = SpoolAppend(taking: &rest.backlogs, of: round.table)
        guard !append.isEmpty else { return end(round) }
        propose(round.isShared ? [.appendToSpools(append)] : append.unshared, of: rest)
    }

    private func propose(_ commands: [TopologyCommand], of round: Round) {
        let answers = Countdown()
        var hasTimedOut = false
        for command in commands {
            answers.beginStep()
            round.gateway.node.propose(command) { result in
                if case .failure = result { hasTimedOut = true }
                answers.endStep()
            }
        }
        answers.whenDone { [self] in
            guard hasTimedOut else { return writeNext(of: round) }
            for writer in round.writers { writer.noteTimeout() }
            guard !round.writers.allSatisfy(\.isAnswered) else { return end(round) }
            round.gateway.node.schedule(after: .milliseconds(100)) { [self] in propose(commands, of: round) }
        }
    }

    private func end(_ round: Round) {
        for handle in round.handles {
            handle.ownerWatch?.spool?.endRound()
            handle.reviewOwner()
        }
        begin()
    }
}
