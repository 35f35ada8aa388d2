import Primitives
import QuorumQueue
import Testing

@Suite struct SpooledBatchesTests {
    private func batch(_ commands: Command...) -> CommandBatch {
        var encoder = CommandEncoder()
        for command in commands { encoder.add(command) }
        return encoder.take()
    }

    private func replayed(_ spool: Bytes) -> QueueMachine {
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
        let whole = SpooledBatches.encode([
            first, batch(.session(session(4), 12), .close), batch(.session(session(5), 3), .enqueue(4)),
        ])
        #expect(replayed(whole).messagesReady == 7)
        for length in 0..<whole.count {
            #expect(
                replayed(whole[0..<length]).messagesReady == (length < SpooledBatches.encode([first]).count ? 0 : 3))
        }
    }
}
