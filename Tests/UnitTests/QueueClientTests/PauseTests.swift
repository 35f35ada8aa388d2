import Primitives
import QueueClient
import QuorumQueue
import Testing

/// The client's side of paused deliveries.
@Suite struct PauseTests {
    /// Consumer 1 of session 5 has received two messages and is paused.
    private func paused() -> (Dialogue, SessionID) {
        let (dialogue, session) = attached()
        dialogue.client.attach(session, consumer: 1, options: ConsumerOptions())
        _ = dialogue.flush()
        dialogue.say(.applied(session: 5, through: 2), deliver(5, 1, 1, ["a", "b"]))
        dialogue.client.setPaused(session, consumer: 1, true)
        #expect(dialogue.flush() == ["\(firstLeader) #3 s5 c1 paused"])
        return (dialogue, session)
    }

    @Test func pauseIsResentAfterSessionResume() {
        let (dialogue, session) = paused()
        dialogue.client.peerLinkReset(firstLeader)
        #expect(dialogue.flush() == ["\(firstLeader) resume [s5 2/2 c1@2]", "\(firstLeader) #1 s5 c1 paused"])
        dialogue.client.setPaused(session, consumer: 1, false)
        #expect(dialogue.needsFlush)
        #expect(dialogue.flush() == ["\(firstLeader) #2 s5 c1 flowing"])
    }

    @Test func unreceivedDeliveriesAreReturnedAfterDetach() {
        let (dialogue, session) = paused()
        dialogue.client.detach(session, consumer: 1)
        _ = dialogue.flush()
        dialogue.say(deliver(5, 1, 3, ["c"]), .applied(session: 5, through: 3))
        #expect(
            dialogue.flush() == [
                "\(firstLeader) #5 s5 c1 ended", "\(firstLeader) #6 b4 s5@4 return c1 4...\(CommandLimits.number)",
            ])
    }

    @Test func heldMessagesAreReturnedOnceAndNeverDelivered() {
        let (dialogue, session) = paused()
        dialogue.say(.held(session: 5, consumer: 1, through: 4))
        for _ in 0..<2 { dialogue.client.returnHeld(session, consumer: 1) }
        #expect(dialogue.flush() == ["\(firstLeader) #4 s5 c1 paused", "\(firstLeader) #5 b3 s5@3 return c1 3...4"])
        dialogue.client.peerLinkReset(firstLeader)
        #expect(dialogue.flush().first == "\(firstLeader) resume [s5 2/3 c1@4]")
    }

    @Test func closingSessionEndsItsPausesAtLeader() {
        let (dialogue, session) = paused()
        dialogue.client.closeSession(session)
        _ = dialogue.flush()
        dialogue.say(.applied(session: 5, through: 3))
        #expect(dialogue.flush() == ["\(firstLeader) #5 s5 c1 ended"])
    }
}
