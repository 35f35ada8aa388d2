import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct ExpiredSessionTests {
    /// The leader has taken its open, the answer was lost, and it has expired since: nothing of it is sent again.
    @Test func aSessionThatExpiredUnheardIsLostByTheLog() {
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
