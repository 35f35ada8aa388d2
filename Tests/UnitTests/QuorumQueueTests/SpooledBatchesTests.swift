import Primitives
import QuorumQueue
import Testing

/// A spool is hinted handoff: the metadata keeps the messages for a node-local queue whose node is unreachable.
@Suite struct SpooledBatchesTests {
    private func batch(_ commands: Command...) -> CommandBatch {
        var encoder = CommandEncoder()
        for command in commands { encoder.add(command) }
        return encoder.take()
    }

    private func encoded(_ batches: CommandBatch...) -> Bytes {
        Bytes(SpooledBatches.encode(batches, chunkLimit: 50).flatMap { $0.toArray() })
    }

    private func replayedMachine(_ spool: Bytes) -> QueueMachine {
        var machine = QueueMachine()
        var effects: [QueueEffect] = []
        for (index, batch) in SpooledBatches.replay(spool, in: session(1, node: 2)).enumerated() {
            machine.apply(entry(UInt64(index) + 1, batch), into: &effects)
        }
        #expect(machine.sessionCount == 0 && machine.ignoredCount == 0)
        return machine
    }

    @Test func onlyTheMessagesOfCompleteBatchesAreReplayed() {
        let first = batch(.session(session(4), 9), .enqueue(2), .purge, .session(session(5), 1), .open, .enqueue(1))
        let completeSpool = encoded(
            first, batch(.session(session(4), 12), .close), batch(.session(session(5), 3), .enqueue(4, length: 300)))
        #expect(replayedMachine(completeSpool).messagesReady == 7)
        for length in 0..<completeSpool.count {
            #expect(
                replayedMachine(completeSpool[0..<length]).messagesReady == (length < encoded(first).count ? 0 : 3))
        }
    }

    @Test func aQueueAtItsSessionLimitTakesAReplay() {
        var machine = QueueMachine(settings: QueueSettings(sessionLimit: 1))
        var effects: [QueueEffect] = []
        let replaying = SessionID(
            gateway: GatewayID(node: NodeID(2), loop: SpooledBatches.replayLoop), incarnation: Incarnation(1), number: 1
        )
        let replay = SpooledBatches.replay(encoded(batch(.session(session(4), 9), .enqueue(2))), in: replaying)
        for (index, batch) in ([batch(.session(session(1), 1), .open)] + replay).enumerated() {
            machine.apply(entry(UInt64(index) + 1, batch), into: &effects)
        }
        #expect(machine.messagesReady == 2 && machine.sessionCount == 1)
    }

    @Test func encodingDoesNotDependOnSession() {
        let pieces = [4, 5].map { (number: UInt64) in
            SpooledBatches.encode([batch(.session(session(number), number), .enqueue(2, length: 700))], chunkLimit: 500)
        }
        #expect(pieces[0] == pieces[1] && pieces[0].suffix(4).map(\.count) == [500, 200, 500, 200])
    }
}
