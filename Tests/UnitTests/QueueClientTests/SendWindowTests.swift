import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct SendWindowTests {
    /// A full session forgets an eighth of its outcomes at once, and none of those may be unanswered.
    @Test func unansweredCommandsStayWithinOutcomeLimit() {
        let (harness, session) = attached()
        let limit = QueueSettings().outcomeLimit
        let total = limit + 5_000
        for _ in 0..<total { harness.publish(session, "x") }
        var sent = 0
        for _ in 0..<10 where sent < total {
            var out: [(NodeID, ClientMessage)] = []
            harness.client.flush(into: &out)
            var unanswered = 0
            for case (_, .commands(let commands)) in out { unanswered += commands.batch.commandCount }
            #expect(unanswered > 0 && unanswered <= limit - limit / 8)
            #expect(!harness.needsFlush)
            sent += unanswered
            harness.receiveEvents(.applied(session: 5, through: UInt64(1 + sent)))
        }
        #expect(sent == total && harness.unansweredCommands == 0)
    }
}
