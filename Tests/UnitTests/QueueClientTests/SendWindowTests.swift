import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct SendWindowTests {
    /// A full session forgets an eighth of its outcomes at once, and none of those may be unanswered.
    @Test func unansweredCommandsStayWithinOutcomeLimit() {
        let (dialogue, session) = attached()
        let limit = QueueSettings().outcomeLimit
        let total = limit + 5_000
        for _ in 0..<total { dialogue.publish(session, "x") }
        var sent = 0
        for _ in 0..<10 where sent < total {
            var out: [(NodeID, ClientMessage)] = []
            dialogue.client.flush(into: &out)
            var unanswered = 0
            for case (_, .commands(let commands)) in out { unanswered += commands.batch.commandCount }
            #expect(unanswered > 0 && unanswered <= limit - limit / 8)
            #expect(!dialogue.needsFlush)
            sent += unanswered
            dialogue.say(.applied(session: 5, through: UInt64(1 + sent)))
        }
        #expect(sent == total && dialogue.unansweredCommands == 0)
    }
}
