import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct CommandBudgetTests {
    @Test func batchesOverBudgetAreSentByLaterFlush() {
        let (harness, session) = attached()
        let body = String(repeating: "x", count: 700_000)
        for _ in 0..<3 { harness.publish(session, body) }
        #expect(harness.flush(capacity: 0) == [] && harness.needsFlush)
        #expect(harness.flush(capacity: 1_000_000) == ["n2 #2 b2 s5@2 enqueue×1", "n2 #3 b3 s5@3 enqueue×1"])
        // The unsent batch is still open, so this publish joins it.
        harness.publish(session, "")
        #expect(harness.needsFlush)
        #expect(harness.flush(capacity: 1) == ["n2 #4 b4 s5@4 enqueue×1 enqueue×1"])
        #expect(!harness.needsFlush)
    }

    @Test func resumeAndStatusAreSentWithoutBudget() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        harness.client.status(requestID: 9)
        harness.client.leaderChanged(to: NodeID(3), term: Term(2))
        #expect(harness.flush(capacity: 0) == ["n3 resume [s5 1/2]", "n3 status 9"])
        #expect(harness.needsFlush)
        #expect(harness.flush() == ["n3 #1 b2 s5@2 enqueue×1"])
        #expect(!harness.needsFlush)
    }

    /// A client that only requests counts has no session to resume.
    @Test func aClientWithoutSessionsHasNothingLeftToSend() {
        let harness = ClientHarness()
        harness.client.leaderChanged(to: firstLeader, term: Term(1))
        harness.client.status(requestID: 9)
        #expect(harness.needsFlush)
        #expect(harness.flush() == ["n2 status 9"])
        #expect(!harness.needsFlush)
    }
}
