import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct ExpiredSessionTests {
    /// The session's open was applied, the reply was lost, and the session has expired. No other command is resent.
    @Test func sessionThatExpiredUnconfirmedIsLostWhenReopenIsRefused() {
        let (dialogue, _) = attached()
        _ = dialogue.client.openSession(number: 6)
        _ = dialogue.flush()
        dialogue.client.peerLinkReset(firstLeader)
        _ = dialogue.flush()
        dialogue.resumed([5: 1, 6: nil], accepted: .max)
        #expect(dialogue.flush() == ["n2 #2 b0 s6@1 open"])
        #expect(dialogue.say(.refused(session: 6, .stale)) == ["lost s6 refused(QuorumQueue.SessionRefusal.stale)"])
    }
}
