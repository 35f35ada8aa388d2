import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct CommandBudgetTests {
    @Test func batchesOverBudgetAreSentByLaterFlush() {
        let (dialogue, session) = attached()
        let body = String(repeating: "x", count: 700_000)
        for _ in 0..<3 { dialogue.publish(session, body) }
        #expect(dialogue.flush(capacity: 0) == [] && dialogue.needsFlush)
        #expect(dialogue.flush(capacity: 1_000_000) == ["n2 #2 b2 s5@2 enqueue×1", "n2 #3 b3 s5@3 enqueue×1"])
        // The unsent batch is still open, so this publish joins it.
        dialogue.publish(session, "")
        #expect(dialogue.needsFlush)
        #expect(dialogue.flush(capacity: 1) == ["n2 #4 b4 s5@4 enqueue×1 enqueue×1"])
        #expect(!dialogue.needsFlush)
    }

    @Test func resumeAndStatusAreSentWithoutBudget() {
        let (dialogue, session) = attached()
        dialogue.publish(session, "a")
        dialogue.client.status(requestID: 9)
        dialogue.client.leaderChanged(to: NodeID(3), term: Term(2))
        #expect(dialogue.flush(capacity: 0) == ["n3 resume [s5 1/2]", "n3 status 9"])
        #expect(dialogue.needsFlush)
        #expect(dialogue.flush() == ["n3 #1 b2 s5@2 enqueue×1"])
        #expect(!dialogue.needsFlush)
    }

    /// A client that only requests counts has no session to resume.
    @Test func aClientWithoutSessionsHasNothingLeftToSend() {
        let dialogue = Dialogue()
        dialogue.client.leaderChanged(to: firstLeader, term: Term(1))
        dialogue.client.status(requestID: 9)
        #expect(dialogue.needsFlush)
        #expect(dialogue.flush() == ["n2 status 9"])
        #expect(!dialogue.needsFlush)
    }
}
