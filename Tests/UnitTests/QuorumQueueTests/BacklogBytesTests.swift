import Primitives
import QuorumQueue
import Testing

/// Even without a length limit, a queue tracks the size of its backlog without using memory for every message.
@Suite struct BacklogBytesTests {
    private let session = SessionID(
        gateway: GatewayID(node: NodeID(1), loop: 0), incarnation: Incarnation(1), number: 1)

    private func apply(_ machine: inout QueueMachine, _ write: (inout CommandEncoder) -> Void) {
        var encoder = CommandEncoder()
        write(&encoder)
        var effects: [QueueEffect] = []
        machine.apply(entry(machine.appliedIndex.rawValue + 1, encoder.take()), into: &effects)
    }

    @Test func aLongBacklogOfUnequalMessagesIsCountedAndTrimmed() throws {
        var machine = QueueMachine(settings: QueueSettings(version: 5))
        var random = SeededRandom(seed: 1)
        let lengths = (0..<50_000).map { _ in Int(random.next(below: 400)) }
        for (index, length) in lengths.enumerated() {
            apply(&machine) { encoder in
                encoder.session(session, firstSequence: index == 0 ? 1 : UInt64(index + 2), lowWater: 0)
                if index == 0 { encoder.open() }
                encoder.enqueue(length: length) { $0.initializeMemory(as: UInt8.self, repeating: 0) }
            }
        }
        #expect(abs(machine.contents.readyBytes - lengths.reduce(0, +)) < lengths.count / 10)
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        #expect(writer.count < 25_000)
        let restored = try QueueMachine(snapshot: writer.take(), settings: QueueSettings())
        #expect(
            restored.stateHash() == machine.stateHash() && restored.contents.readyBytes == machine.contents.readyBytes)

        var rules = QueueRules()
        rules.maxLengthBytes = UInt64(lengths.suffix(5_000).reduce(0, +))
        apply(&machine) { $0.configure(rules, asOf: LogIndex(1)) }
        #expect(abs(machine.messagesReady - 5_000) < 50)
    }
}
