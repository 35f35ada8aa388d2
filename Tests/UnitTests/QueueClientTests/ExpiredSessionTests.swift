import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct ExpiredSessionTests {
    /// The session's open was applied, the reply was lost, and the session has expired. No other command is resent.
    @Test func sessionThatExpiredUnconfirmedIsLostWhenReopenIsRefused() {
        let (harness, _) = attached()
        _ = harness.client.openSession(number: 6)
        _ = harness.flush()
        harness.client.peerLinkReset(firstLeader)
        _ = harness.flush()
        harness.resumed([5: 1, 6: nil], accepted: .max)
        #expect(harness.flush() == ["n2 #2 b0 s6@1 open"])
        #expect(
            harness.receiveEvents(.refused(session: 6, .stale)) == ["lost s6 refused(QuorumQueue.SessionRefusal.stale)"]
        )
    }
}
