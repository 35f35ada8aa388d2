import Primitives
import QueueClient
import QuorumQueue
import Testing

/// The client's side of paused deliveries.
@Suite struct PauseTests {
    /// Consumer 1 of session 5 has received two messages and is paused.
    private func pausedClient() -> (ClientHarness, SessionID) {
        let (harness, session) = attached()
        harness.client.attach(session, consumer: 1, options: ConsumerOptions())
        _ = harness.flush()
        harness.receiveEvents(.applied(session: 5, through: 2), deliver(5, 1, 1, ["a", "b"]))
        harness.client.setPaused(session, consumer: 1, true)
        #expect(harness.flush() == ["\(firstLeader) #3 s5 c1 paused"])
        return (harness, session)
    }

    @Test func pauseIsResentAfterSessionResume() {
        let (harness, session) = pausedClient()
        harness.client.peerLinkReset(firstLeader)
        #expect(harness.flush() == ["\(firstLeader) resume [s5 2/2 c1@2]", "\(firstLeader) #1 s5 c1 paused"])
        harness.client.setPaused(session, consumer: 1, false)
        #expect(harness.needsFlush)
        #expect(harness.flush() == ["\(firstLeader) #2 s5 c1 flowing"])
    }

    @Test func unreceivedDeliveriesAreReturnedAfterDetach() {
        let (harness, session) = pausedClient()
        harness.client.detach(session, consumer: 1)
        _ = harness.flush()
        harness.receiveEvents(deliver(5, 1, 3, ["c"]), .applied(session: 5, through: 3))
        #expect(
            harness.flush() == [
                "\(firstLeader) #5 s5 c1 ended", "\(firstLeader) #6 b4 s5@4 return c1 4...\(CommandLimits.number)",
            ])
    }

    @Test func heldMessagesAreReturnedOnceAndNeverDelivered() {
        let (harness, session) = pausedClient()
        harness.receiveEvents(.held(session: 5, consumer: 1, through: 4))
        for _ in 0..<2 { harness.client.returnHeld(session, consumer: 1) }
        #expect(harness.flush() == ["\(firstLeader) #4 s5 c1 paused", "\(firstLeader) #5 b3 s5@3 return c1 3...4"])
        harness.client.peerLinkReset(firstLeader)
        #expect(harness.flush().first == "\(firstLeader) resume [s5 2/3 c1@4]")
    }

    @Test func closingSessionEndsItsPausesAtLeader() {
        let (harness, session) = pausedClient()
        harness.client.closeSession(session)
        _ = harness.flush()
        harness.receiveEvents(.applied(session: 5, through: 3))
        #expect(harness.flush() == ["\(firstLeader) #5 s5 c1 ended"])
    }
}
