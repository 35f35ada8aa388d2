import Primitives
import QueueClient
import QuorumQueue
import Testing

@Suite struct QueueClientTests {
    @Test func opensPublishesAndIsConfirmedInOneRoundTrip() {
        let harness = ClientHarness()
        let session = harness.client.openSession(number: 5)
        #expect(harness.publish(session, "a") == 2)
        #expect(harness.publish(session, "b") == 3)
        #expect(harness.flush() == [])
        harness.client.leaderChanged(to: firstLeader, term: Term(1))
        #expect(harness.needsFlush)
        #expect(harness.flush() == ["n2 resume [s5 0/3]", "n2 #1 b1 s5@1 open enqueue×2"])
        #expect(harness.flush() == [])
        #expect(harness.resumed([5: nil]) == [])
        #expect(harness.unansweredCommands == 3)
        #expect(harness.receiveEvents(.applied(session: 5, through: 3)) == ["applied s5 3"])
        #expect(harness.unansweredCommands == 0)
        #expect(harness.unansweredBytes == 0)
        #expect(harness.unanswered(session) == 0)
    }

    @Test func clientIsIdleAfterItsSessionCloses() {
        let (harness, session) = attached()
        #expect(!harness.isIdle)
        harness.client.closeSession(session)
        #expect(harness.publish(session, "late") == 0)
        #expect(harness.flush() == ["n2 #2 b2 s5@2 close"])
        #expect(harness.receiveEvents(.applied(session: 5, through: 2)) == ["applied s5 2"])
        #expect(harness.isIdle)
        #expect(!harness.needsTick)
    }

    @Test func sendsUnansweredBatchesAgainInOrderAndThenNewOnes() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        #expect(harness.flush() == ["n2 #2 b2 s5@2 enqueue×1"])
        harness.publish(session, "b")
        #expect(harness.flush() == ["n2 #3 b3 s5@3 enqueue×1"])
        harness.client.leaderChanged(to: nil, term: Term(2))
        harness.publish(session, "c")
        harness.publish(session, "d")
        #expect(harness.flush() == [])
        harness.client.leaderChanged(to: NodeID(3), term: Term(2))
        #expect(
            harness.flush() == [
                "n3 resume [s5 1/5]", "n3 #1 b2 s5@2 enqueue×1", "n3 #2 b3 s5@3 enqueue×1", "n3 #3 b4 s5@4 enqueue×2",
            ])
        harness.resumed([5: 2], from: NodeID(3), term: 2)
        #expect(harness.receiveEvents(.applied(session: 5, through: 5), from: NodeID(3)) == ["applied s5 5"])
        #expect(harness.unansweredCommands == 0)
    }

    /// A node without a replica is not told who leads, so it tries another member regardless of the term.
    @Test func redirectResendsUnansweredCommandsToAnotherMember() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        _ = harness.flush()
        harness.client.peerLinkReset(firstLeader)
        harness.client.redirect(to: NodeID(3))
        #expect(harness.flush() == ["n3 resume [s5 1/2]", "n3 #1 b2 s5@2 enqueue×1"])
        harness.client.redirect(to: NodeID(3))
        #expect(harness.flush() == [])
        harness.resumed([5: 1], from: NodeID(3), term: 2)
        #expect(harness.receiveEvents(.applied(session: 5, through: 2), from: NodeID(3)) == ["applied s5 2"])
    }

    @Test func lateEventsFromOldLeaderAreIgnored() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        _ = harness.flush()
        let old = harness.currentEpoch
        harness.client.leaderChanged(to: NodeID(3), term: Term(2))
        _ = harness.flush()
        #expect(harness.receiveOutOfOrder(.applied(session: 5, through: 2), epoch: old, number: 2) == [])
        harness.resumed([5: 1], from: NodeID(3), term: 2)
        #expect(harness.receiveOutOfOrder(.applied(session: 5, through: 2), epoch: old, number: 2) == [])
        // An event with the current epoch is also ignored if it comes from the wrong node.
        #expect(
            harness.receiveOutOfOrder(.applied(session: 5, through: 2), epoch: harness.currentEpoch, number: 1) == [])
        #expect(harness.receiveEvents(.applied(session: 5, through: 2), from: NodeID(3)) == ["applied s5 2"])
    }

    @Test func leaderChangeWithOlderTermIsIgnored() {
        let (harness, _) = attached()
        harness.client.leaderChanged(to: NodeID(3), term: Term(4))
        harness.client.leaderChanged(to: firstLeader, term: Term(3))
        #expect(harness.leader == NodeID(3))
        #expect(harness.flush() == ["n3 resume [s5 1/1]"])
        harness.resumed([5: 1], from: NodeID(3), term: 6)
        harness.client.leaderChanged(to: firstLeader, term: Term(5))
        #expect(harness.leader == NodeID(3))
        #expect(harness.term == Term(6))
    }

    @Test func sameLeaderInLaterTermTriggersResume() {
        let (harness, _) = attached()
        harness.client.leaderChanged(to: firstLeader, term: Term(1))
        #expect(harness.flush() == [])
        harness.client.leaderChanged(to: firstLeader, term: Term(3))
        #expect(harness.flush() == ["n2 resume [s5 1/1]"])
    }

    @Test func batchesAcceptedByLeaderAreNotResent() {
        let (harness, session) = attached()
        for number in 0..<8 {
            let body = String(repeating: "x", count: QueueClient.preHandshakeByteLimit / 2 + number)
            harness.publish(session, body)
            _ = harness.flush()
        }
        harness.client.peerLinkReset(firstLeader)
        #expect(
            harness.flush() == ["n2 resume [s5 1/9]", "n2 #1 b2 s5@2 enqueue×1", "n2 #2 b3 s5@3 enqueue×1"])
        harness.resumed([5: 6], accepted: 8)
        #expect(harness.flush() == ["n2 #3 b9 s5@9 enqueue×1"])
        #expect(harness.receiveEvents(.applied(session: 5, through: 9)) == ["applied s5 9"])
        #expect(harness.unansweredBytes == 0)
    }

    @Test func aLargeBatchIsNotSentBeforeTheResumeIsAnswered() {
        let (harness, session) = attached()
        harness.publish(session, String(repeating: "x", count: EntryHeader.sizeLimit + 1))
        #expect(harness.flush() == ["n2 #2 b2 s5@2 enqueue×1"])
        harness.client.peerLinkReset(firstLeader)
        #expect(harness.flush() == ["n2 resume [s5 1/2]"])
        #expect(!harness.needsFlush)
        harness.resumed([5: 1], accepted: 2)
        #expect(harness.flush() == [])
        harness.client.leaderChanged(to: NodeID(3), term: Term(2))
        #expect(harness.flush() == ["n3 resume [s5 1/2]"])
        harness.resumed([5: 1], from: NodeID(3), term: 2)
        #expect(harness.flush() == ["n3 #1 b2 s5@2 enqueue×1"])
    }

    @Test func appliedBatchesAreNotResent() {
        let (harness, session) = attached()
        for _ in 0..<3 {
            harness.publish(session, String(repeating: "x", count: QueueClient.preHandshakeByteLimit))
            _ = harness.flush()
        }
        harness.client.leaderChanged(to: NodeID(3), term: Term(2))
        #expect(harness.flush() == ["n3 resume [s5 1/4]", "n3 #1 b2 s5@2 enqueue×1"])
        harness.resumed([5: 3], from: NodeID(3), term: 2)
        #expect(harness.flush() == ["n3 #2 b4 s5@4 enqueue×1"])
        // Applied commands still count as unanswered, because their outcomes may be in flight.
        #expect(harness.unanswered(session) == 3)
    }

    @Test func outcomeIsReportedOnceAndBeforeItsAppliedNotice() {
        let (harness, session) = attached()
        harness.client.get(session, autoAck: true)
        harness.client.perform(session, .purge)
        _ = harness.flush()
        #expect(harness.receiveEvents(.outcome(session: 5, sequence: 2, .getEmpty)) == ["outcome s5 2 getEmpty"])
        harness.client.peerLinkReset(firstLeader)
        _ = harness.flush()
        harness.resumed([5: 3])
        #expect(
            harness.receiveEvents(
                .outcome(session: 5, sequence: 2, .getEmpty), .outcome(session: 5, sequence: 3, .purged(4)),
                .applied(session: 5, through: 3)) == ["outcome s5 3 purged(4)", "applied s5 3"])
    }

    @Test func gapInEventBatchesTriggersResume() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        _ = harness.flush()
        #expect(
            harness.receiveOutOfOrder(.applied(session: 5, through: 2), epoch: harness.currentEpoch, number: 3) == [])
        #expect(harness.flush() == ["n2 resume [s5 1/2]", "n2 #1 b2 s5@2 enqueue×1"])
        harness.resumed([5: 2])
        // A duplicate event batch is ignored.
        #expect(harness.receiveEvents(.applied(session: 5, through: 2)) == ["applied s5 2"])
        #expect(
            harness.receiveOutOfOrder(.applied(session: 5, through: 2), epoch: harness.currentEpoch, number: 1) == [])
        #expect(harness.flush() == [])
    }

    @Test func aLeaderThatAsksForAResumeGetsOne() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        _ = harness.flush()
        let old = harness.currentEpoch
        #expect(harness.receive(.resumeNeeded(epoch: old)) == [])
        #expect(harness.flush() == ["n2 resume [s5 1/2]", "n2 #1 b2 s5@2 enqueue×1"])
        #expect(harness.receive(.resumeNeeded(epoch: old)) == [])
        #expect(harness.flush() == [])
        harness.resumed([5: 1])
        #expect(harness.receiveEvents(.outOfSequence(session: 5, expected: 2)) == [])
        #expect(harness.flush() == ["n2 resume [s5 1/2]", "n2 #1 b2 s5@2 enqueue×1"])
    }

    @Test func leaderHintIsFollowedOncePerTerm() {
        let (harness, _) = attached()
        let first = harness.currentEpoch
        _ = harness.receive(.notLeader(epoch: first, term: Term(2), hint: NodeID(3)))
        #expect(harness.flush() == ["n3 resume [s5 1/1]"])
        // This reply is stale, because it belongs to an earlier epoch.
        _ = harness.receive(.notLeader(epoch: first, term: Term(2), hint: NodeID(1)), from: NodeID(3))
        #expect(harness.leader == NodeID(3))
        _ = harness.receive(
            .notLeader(epoch: harness.currentEpoch, term: Term(2), hint: firstLeader), from: NodeID(3))
        #expect(harness.leader == nil)
        #expect(harness.flush() == [])
        #expect(harness.tick(0) == [])
        #expect(harness.tick(50) == [])
        #expect(harness.tick(100) == ["n3 resume [s5 1/1]"])
        harness.client.leaderChanged(to: NodeID(1), term: Term(3))
        #expect(harness.flush() == ["n1 resume [s5 1/1]"])
    }

    @Test func notLeaderWithoutHintTriesNextMember() {
        let (harness, _) = attached()
        _ = harness.receive(.notLeader(epoch: harness.currentEpoch, term: Term(2), hint: nil))
        for time: UInt64 in [0, 100] {
            harness.client.tick(now: .zero + .milliseconds(time)) { NodeID($0.rawValue + 1) }
        }
        #expect(harness.flush() == ["n3 resume [s5 1/1]"])
    }

    @Test func replyTimeoutTriggersResume() {
        let (harness, session) = attached()
        #expect(!harness.needsTick)
        harness.publish(session, "a")
        #expect(harness.needsTick)
        _ = harness.flush()
        #expect(harness.tick(1_000) == [])
        #expect(harness.tick(1_999) == [])
        #expect(harness.tick(2_000) == ["n2 resume [s5 1/2]", "n2 #1 b2 s5@2 enqueue×1"])
        // Any reply restarts the timeout, even one without the confirm.
        harness.resumed([5: 1], accepted: 2)
        #expect(harness.tick(3_000) == [])
        #expect(harness.tick(3_999) == [])
        #expect(harness.tick(4_000) == ["n2 resume [s5 1/2]", "n2 #1 b2 s5@2 enqueue×1"])
        harness.resumed([5: 2])
        harness.receiveEvents(.applied(session: 5, through: 2))
        #expect(!harness.needsTick)
    }

    @Test func waitingForALeaderDoesNotSpin() {
        let harness = ClientHarness()
        _ = harness.client.openSession(number: 5)
        #expect(harness.tick(0) == [])
        #expect(harness.tick(1_000) == [])
        #expect(harness.needsTick)
    }
}

@Suite struct QueueClientSessionTests {
    @Test func aRefusedSessionIsLostAndItsCommandsForgotten() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        _ = harness.flush()
        #expect(
            harness.receiveEvents(.refused(session: 5, .unknown)) == [
                "lost s5 refused(QuorumQueue.SessionRefusal.unknown)"
            ])
        #expect(harness.isIdle)
        #expect(harness.publish(session, "b") == 0)
        #expect(!harness.isKnown(session))
        #expect(harness.receiveEvents(.refused(session: 5, .unknown)) == [])
    }

    @Test func refusedCloseIsNotReportedAsLoss() {
        let (harness, session) = attached()
        harness.client.closeSession(session)
        _ = harness.flush()
        #expect(harness.receiveEvents(.refused(session: 5, .unknown)) == [])
        #expect(harness.isIdle)
    }

    @Test func anExpiredSessionIsLost() {
        let (harness, _) = attached()
        #expect(harness.receiveEvents(.sessionClosed(session: 5)) == ["lost s5 expired"])
        #expect(harness.isIdle)
    }

    @Test func sessionUnknownToLeaderIsLostOnlyAfterReopenIsRefused() {
        let (harness, _) = attached()
        harness.client.leaderChanged(to: NodeID(3), term: Term(2))
        _ = harness.flush()
        #expect(harness.resumed([5: nil], from: NodeID(3), term: 2) == [])
        #expect(harness.flush() == ["n3 #1 b0 s5@1 open"])
        #expect(
            harness.receiveEvents(.refused(session: 5, .stale), from: NodeID(3))
                == ["lost s5 refused(QuorumQueue.SessionRefusal.stale)"])
    }

    @Test func sessionKnownOnlyToLeaderIsClosed() {
        let (harness, _) = attached()
        harness.client.peerLinkReset(firstLeader)
        _ = harness.flush()
        harness.resumed([5: 1], unlisted: [SessionProgress(number: 3, lastApplied: 17)])
        #expect(harness.flush() == ["n2 #1 b0 s3@18 close"])
        #expect(harness.receiveEvents(.applied(session: 3, through: 18)) == [])
    }

    @Test func deletedQueueEndsAllSessionsAndRequests() {
        let (harness, session) = attached()
        harness.publish(session, "a")
        harness.client.status(requestID: 1)
        #expect(harness.receive(.groupGone, from: NodeID(3)) == ["gone"])
        #expect(harness.receive(.groupGone, from: NodeID(3)) == [])
        #expect(harness.isGone && harness.isIdle && !harness.needsTick)
        #expect(harness.publish(session, "b") == 0)
        let lateSession = harness.client.openSession(number: 6)
        #expect(harness.publish(lateSession, "b") == 0)
        #expect(harness.flush() == [])
    }

    @Test func sessionsShareBatchAndAreAnsweredSeparately() {
        let (harness, first) = attached()
        let second = harness.client.openSession(number: 9)
        harness.publish(first, "a")
        harness.publish(first, "b")
        harness.publish(second, "c")
        harness.publish(first, "d")
        #expect(harness.flush() == ["n2 #2 b2 s9@1 open s5@2 enqueue×2 s9@2 enqueue×1 s5@4 enqueue×1"])
        #expect(harness.receiveEvents(.applied(session: 5, through: 4)) == ["applied s5 4"])
        #expect(harness.unansweredCommands == 5)
        #expect(harness.receiveEvents(.applied(session: 9, through: 2)) == ["applied s9 2"])
        #expect(harness.unansweredCommands == 0)
    }

    @Test func statusRequestsFollowCurrentLeader() {
        let harness = ClientHarness()
        harness.client.status(requestID: 4)
        harness.client.status(requestID: 5)
        harness.client.leaderChanged(to: firstLeader, term: Term(1))
        #expect(harness.flush() == ["n2 status 4", "n2 status 5"])
        #expect(harness.flush() == [])
        harness.client.cancelStatus(requestID: 5)
        _ = harness.receive(.notLeader(epoch: 0, term: Term(1), hint: NodeID(3)))
        #expect(harness.flush() == ["n3 status 4"])
        let answer = LeaderMessage.status(requestID: 4, ready: 1, unacknowledged: 2, consumers: 3)
        #expect(harness.receive(answer) == [])
        #expect(harness.receive(answer, from: NodeID(3)) == ["status 4: 1 2 3"])
        #expect(harness.receive(answer, from: NodeID(3)) == [])
        #expect(harness.isIdle)
    }

    @Test func publishersBlockAtLimitAndUnblockAtHalf() {
        let (harness, session) = attached()
        let body = String(repeating: "x", count: QueueClient.byteLimit / 16)
        for _ in 0..<15 { harness.publish(session, body) }
        #expect(!harness.isBlocked)
        harness.publish(session, body)
        #expect(harness.isBlocked && !harness.canUnblock)
        #expect(harness.flush().count == 16)
        harness.receiveEvents(.applied(session: 5, through: 8))
        #expect(!harness.isBlocked && !harness.canUnblock)
        harness.receiveEvents(.applied(session: 5, through: 10))
        #expect(harness.canUnblock)
        for _ in 0..<QueueClient.commandLimit { harness.publish(session, "") }
        #expect(harness.isBlocked)
    }

    @Test func noBatchExceedsAnEntry() {
        let (harness, session) = attached()
        for _ in 0..<EntryHeader.commandLimit + 1 { harness.publish(session, "") }
        #expect(harness.flush() == ["n2 #2 b2 s5@2 enqueue×4096", "n2 #3 b3 s5@4098 enqueue×1"])
        let large = String(repeating: "x", count: EntryHeader.sizeLimit + 1)
        harness.publish(session, "small")
        harness.publish(session, large)
        harness.publish(session, "small")
        #expect(
            harness.flush() == [
                "n2 #4 b4 s5@4099 enqueue×1", "n2 #5 b5 s5@4100 enqueue×1", "n2 #6 b6 s5@4101 enqueue×1",
            ])
    }
}

@Suite struct QueueClientDeliveryTests {
    private func consumingClient() -> (ClientHarness, SessionID) {
        let (harness, session) = attached()
        harness.client.attach(session, consumer: 1, options: ConsumerOptions())
        _ = harness.flush()
        return (harness, session)
    }

    @Test func deliveryImpliesThatAttachWasApplied() {
        let (harness, _) = consumingClient()
        #expect(
            harness.receiveEvents(deliver(5, 1, 1, ["a", "b"]), .applied(session: 5, through: 2))
                == ["applied s5 2", "delivered s5 c1 1: a b"])
    }

    @Test func duplicateDeliveriesAreDroppedAndGapsAccepted() {
        let (harness, _) = consumingClient()
        harness.receiveEvents(.applied(session: 5, through: 2))
        #expect(harness.receiveEvents(deliver(5, 1, 1, ["a", "b"])) == ["delivered s5 c1 1: a b"])
        #expect(harness.receiveEvents(deliver(5, 1, 1, ["a", "b"])) == [])
        #expect(harness.receiveEvents(deliver(5, 1, 2, ["b", "c", "d"])) == ["delivered s5 c1 3: c d"])
        // The gap arises when the queue requeues deliveries while the node is unreachable.
        #expect(harness.receiveEvents(deliver(5, 1, 6, ["f"])) == ["delivered s5 c1 6: f"])
        #expect(harness.receiveEvents(deliver(5, 1, 6, ["f", "g"])) == ["delivered s5 c1 7: g"])
    }

    @Test func deliveriesContinueUntilDetachIsApplied() {
        let (harness, session) = consumingClient()
        harness.receiveEvents(.applied(session: 5, through: 2))
        harness.client.detach(session, consumer: 1)
        _ = harness.flush()
        #expect(harness.receiveEvents(deliver(5, 1, 1, ["a"])) == ["delivered s5 c1 1: a"])
        harness.client.peerLinkReset(firstLeader)
        #expect(harness.flush() == ["n2 resume [s5 2/3 c1@1]", "n2 #1 b3 s5@3 detach c1"])
        harness.resumed([5: 3])
        #expect(
            harness.receiveEvents(deliver(5, 1, 2, ["b"]), .applied(session: 5, through: 3))
                == ["delivered s5 c1 2: b", "applied s5 3"])
        #expect(harness.receiveEvents(deliver(5, 1, 3, ["c"])) == [])
        harness.client.settle(session, consumer: 1, 1...2)
        harness.client.peerLinkReset(firstLeader)
        #expect(harness.flush() == ["n2 resume [s5 3/3]", "n2 #1 b4 s5@4 settle c1 1...2"])
    }

    @Test func aRefusedConsumerIsForgotten() {
        let (harness, _) = consumingClient()
        #expect(
            harness.receiveEvents(
                .outcome(session: 5, sequence: 2, .consumerRefused(.exclusive)), .applied(session: 5, through: 2))
                == ["outcome s5 2 consumerRefused(QuorumQueue.ConsumerRefusal.exclusive)", "applied s5 2"])
        harness.client.peerLinkReset(firstLeader)
        #expect(harness.flush() == ["n2 resume [s5 2/2]"])
    }

    @Test func settlementsOfATickBecomeRanges() {
        let (harness, session) = consumingClient()
        harness.client.attach(session, consumer: 2, options: ConsumerOptions())
        _ = harness.flush()
        for number in [4, 1, 2, 3, 9] as [UInt64] { harness.client.settle(session, consumer: 1, number...number) }
        harness.client.settle(session, consumer: 2, 7...8)
        harness.client.settle(session, consumer: 1, 5...6)
        #expect(harness.needsFlush)
        #expect(harness.flush() == ["n2 #4 b4 s5@4 settle c1 1...6 settle c1 9...9 settle c2 7...8"])
        harness.client.settle(session, consumer: 1, 7...7)
        harness.publish(session, "a")
        harness.client.return(session, consumer: 1, 8...8, .failed)
        #expect(harness.flush() == ["n2 #5 b5 s5@7 enqueue×1 settle c1 7...7 return c1 8...8"])
        #expect(harness.flush() == [])
    }

    @Test func closingSessionReceivesNoDeliveries() {
        let (harness, session) = consumingClient()
        harness.receiveEvents(.applied(session: 5, through: 2))
        harness.client.settle(session, consumer: 1, 1...1)
        harness.client.closeSession(session)
        #expect(harness.flush() == ["n2 #3 b3 s5@3 settle c1 1...1 close"])
        #expect(harness.receiveEvents(deliver(5, 1, 1, ["a"]), .applied(session: 5, through: 4)) == ["applied s5 4"])
    }
}
