import Primitives
import QueueClient
import QuorumQueue
import Testing

/// Commands that wait for others.
@Suite struct DeferralTests {
    /// A client with a consumer of this prefetch that was handed messages 1...`count`.
    private func consuming(prefetch: UInt32, _ count: Int) -> (Dialogue, SessionID) {
        let (dialogue, session) = attached()
        dialogue.client.attach(session, consumer: 1, options: ConsumerOptions(prefetch: prefetch))
        _ = dialogue.flush()
        dialogue.say(.applied(session: 5, through: 2))
        dialogue.say(deliver(5, 1, 1, Array(repeating: "x", count: count)))
        return (dialogue, session)
    }

    @Test func settlementsWaitForAPublish() {
        let (dialogue, session) = consuming(prefetch: 320, 40)
        dialogue.client.settle(session, consumer: 1, 1...3)
        #expect(dialogue.deferral == .settlements)
        #expect(dialogue.patientFlush() == [])
        dialogue.publish(session, "a")
        #expect(dialogue.deferral == nil)
        #expect(dialogue.patientFlush() == ["n2 #3 b3 s5@3 enqueue×1 settle c1 1...3"])
        #expect(!dialogue.needsFlush && dialogue.deferral == nil)
    }

    @Test func anImpatientFlushSendsThem() {
        let (dialogue, session) = consuming(prefetch: 320, 40)
        dialogue.client.settle(session, consumer: 1, 1...3)
        let round = dialogue.openBatch
        #expect(dialogue.patientFlush() == [] && dialogue.openBatch == round)
        #expect(dialogue.flush() == ["n2 #3 b3 s5@3 settle c1 1...3"])
        #expect(dialogue.openBatch == round + 1)
    }

    @Test(arguments: [(1, 1), (31, 1), (32, 2), (320, 20), (0, 64)] as [(UInt32, UInt64)])
    func aConsumerDoesNotRunDry(prefetch: UInt32, share: UInt64) {
        let (dialogue, session) = consuming(prefetch: prefetch, 80)
        for number in 1..<share { dialogue.client.settle(session, consumer: 1, number...number) }
        #expect(dialogue.patientFlush() == [])
        dialogue.client.settle(session, consumer: 1, share...share)
        #expect(dialogue.deferral == nil)
        #expect(dialogue.patientFlush() == ["n2 #3 b3 s5@3 settle c1 1...\(share)"])
    }

    @Test func aNewPrefetchCounts() {
        let (dialogue, session) = consuming(prefetch: 320, 40)
        dialogue.client.setPrefetch(session, consumer: 1, 16)
        _ = dialogue.flush()
        dialogue.client.settle(session, consumer: 1, 1...1)
        #expect(dialogue.deferral == nil)
    }

    @Test func theyGoWithARequestForCounts() {
        let (dialogue, session) = consuming(prefetch: 320, 40)
        dialogue.client.settle(session, consumer: 1, 1...3)
        dialogue.client.status(requestID: 9)
        #expect(dialogue.patientFlush() == ["n2 #3 b3 s5@3 settle c1 1...3", "n2 status 9"])
    }

    @Test func nothingWaitsForAnotherLeader() {
        let (dialogue, session) = consuming(prefetch: 320, 40)
        dialogue.client.settle(session, consumer: 1, 1...3)
        dialogue.client.leaderChanged(to: NodeID(3), term: Term(2))
        #expect(dialogue.deferral == nil)
        #expect(dialogue.patientFlush() == ["n3 resume [s5 2/2 c1@40]", "n3 #1 b3 s5@3 settle c1 1...3"])
    }

    /// What a lost session left due must not make the next one's settlements due.
    @Test func aLostSessionLeavesNothingDue() {
        let (dialogue, session) = consuming(prefetch: 16, 4)
        let other = dialogue.client.openSession(number: 6)
        dialogue.client.attach(other, consumer: 1, options: ConsumerOptions(prefetch: 320))
        _ = dialogue.flush()
        dialogue.say(.applied(session: 6, through: 2), deliver(6, 1, 1, ["y", "z"]))
        dialogue.client.settle(session, consumer: 1, 1...1)
        dialogue.client.closeSession(session)
        _ = dialogue.flush()
        dialogue.client.settle(other, consumer: 1, 1...1)
        #expect(dialogue.deferral == .settlements)
        #expect(dialogue.patientFlush() == [])
    }

    /// A publisher that has gone on with `ahead` publishes unanswered, all of them answered now.
    private func publishing(ahead: Int) -> (Dialogue, SessionID) {
        let (dialogue, session) = attached()
        for _ in 0..<ahead {
            dialogue.publish(session, "a")
            _ = dialogue.flush()
        }
        dialogue.say(.applied(session: 5, through: UInt64(1 + ahead)))
        return (dialogue, session)
    }

    @Test func publishesWaitForMoreOfAPublisherThatRunsAhead() {
        let (dialogue, session) = publishing(ahead: 3)
        dialogue.publish(session, "b")
        #expect(dialogue.deferral == .publishes && dialogue.patientFlush() == [])
        dialogue.publish(session, "c")
        #expect(dialogue.patientFlush() == [])
        // As far ahead as it ever was: it may wait for the confirms now.
        dialogue.publish(session, "d")
        #expect(dialogue.deferral == nil && dialogue.patientFlush() == ["n2 #5 b5 s5@5 enqueue×3"])
    }

    @Test func aPublisherThatWaitsForEachConfirmIsNotKeptWaiting() {
        let (dialogue, session) = publishing(ahead: 1)
        dialogue.publish(session, "b")
        #expect(dialogue.deferral == nil && dialogue.patientFlush() == ["n2 #3 b3 s5@3 enqueue×1"])
    }

    @Test func oneWaitInVainIsTheLast() {
        let (dialogue, session) = publishing(ahead: 3)
        dialogue.publish(session, "b")
        #expect(dialogue.patientFlush() == [])
        #expect(dialogue.flush() == ["n2 #5 b5 s5@5 enqueue×1"])
        dialogue.say(.applied(session: 5, through: 5))
        dialogue.publish(session, "c")
        #expect(dialogue.deferral == nil && dialogue.patientFlush() == ["n2 #6 b6 s5@6 enqueue×1"])
    }

    @Test func aWaitThatBroughtMoreIsRepeated() {
        let (dialogue, session) = publishing(ahead: 4)
        dialogue.publish(session, "b")
        #expect(dialogue.patientFlush() == [])
        dialogue.publish(session, "c")
        #expect(dialogue.flush() == ["n2 #6 b6 s5@6 enqueue×2"])
        dialogue.say(.applied(session: 5, through: 7))
        dialogue.publish(session, "d")
        #expect(dialogue.deferral == .publishes)
    }

    /// Has `count` publishes share one batch that waits, and answers it.
    private func publishBatch(of count: Int, _ dialogue: Dialogue, _ session: SessionID) -> Deferral? {
        var last = dialogue.publish(session, "b")
        let deferral = dialogue.deferral
        if deferral != nil { #expect(dialogue.patientFlush() == []) }
        for _ in 1..<count { last = dialogue.publish(session, "b") }
        #expect(dialogue.flush().count == 1)
        dialogue.say(.applied(session: 5, through: last))
        return deferral
    }

    @Test func theWaitIsLongerWhileItBringsEnough() {
        let (dialogue, session) = publishing(ahead: 7)
        dialogue.client.publishWait.isAdaptive = true
        let waits = [2, 6, 3, 2, 2, 1, 1].map { publishBatch(of: $0, dialogue, session) }
        #expect(
            waits == [
                .publishes, .steadyPublishes, .steadyPublishes, .steadyPublishes, .publishes, .steadyPublishes, nil,
            ])
    }

    @Test func otherCommandsTakeWaitingPublishesAlong() {
        let (dialogue, session) = publishing(ahead: 3)
        dialogue.publish(session, "b")
        #expect(dialogue.patientFlush() == [])
        dialogue.client.get(session, autoAck: true)
        #expect(dialogue.deferral == nil && dialogue.patientFlush() == ["n2 #5 b5 s5@5 enqueue×1 get"])
    }

    @Test func manyPublishesDoNotWait() {
        let (dialogue, session) = publishing(ahead: 20)
        for _ in 0..<8 { dialogue.publish(session, "b") }
        #expect(dialogue.deferral == nil)
    }
}
