import Links
import Primitives
import Testing

@Suite struct TransferWindowTests {
    private func message(_ tag: UInt64) -> LinkMessage {
        var message = LinkMessage()
        (message.deliveryTag, message.body) = (tag, Bytes("body"))
        return message
    }

    /// The target confirms and refuses at random, and its connection breaks now and then.
    @Test(arguments: 0..<UInt64(200)) func onlyConfirmedMessagesAreAcknowledged(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var window = TransferWindow()
        var (delivered, acknowledged, published): (UInt64, UInt64, UInt64) = (0, 0, 0)
        var unanswered: [(tag: UInt64, message: UInt64)] = []
        var (sent, confirmed) = (Set<UInt64>(), Set<UInt64>())
        for _ in 0..<20_000 where acknowledged < 100 {
            while delivered < min(100, acknowledged + 8) {
                delivered += 1
                window.append(message(delivered))
            }
            while let (message, mayRepeat) = window.takeNext() {
                #expect(mayRepeat == !sent.insert(message.deliveryTag).inserted)
                published += 1
                unanswered.append((published, message.deliveryTag))
            }
            if random.oneIn(30) {
                (unanswered, published) = ([], 0)
                window.resetTarget()
            } else if !unanswered.isEmpty {
                let answered = unanswered.remove(at: Int(random.next(below: UInt64(unanswered.count))))
                let isAck = !random.oneIn(10)
                if isAck { confirmed.insert(answered.message) }
                window.answer(tags: answered.tag...answered.tag, isAck: isAck)
            } else if window.isRefused {
                window.retry()
            }
            if let (tag, count, _) = window.takeAcknowledgement() {
                #expect(tag == acknowledged + UInt64(count) && confirmed.isSuperset(of: acknowledged + 1...tag))
                acknowledged = tag
            }
            #expect(window.inFlight == unanswered.count && window.bytes == 4 * window.count)
        }
        #expect(acknowledged == 100 && window.forwarded == 100 && window.pending == 0)
    }

    @Test func aLateConfirmDoesNotAcknowledgeTheMessagesOfANewSourceConnection() {
        var window = TransferWindow()
        window.append(message(1))
        _ = window.takeNext()
        window.resetSource()
        window.append(message(1))
        _ = window.takeNext()
        window.answer(tags: 1...1, isAck: true)
        window.answer(tags: 0...99, isAck: true)
        #expect(window.takeAcknowledgement() == nil && window.inFlight == 1)
    }
}

@Suite struct RetryScheduleTests {
    @Test func retriesThatMayDuplicateBackOffToMinutes() {
        var (schedule, now, attempts) = (RetrySchedule(), Instant.zero, 0)
        while now < Instant.zero + .seconds(3_600) {
            now = now + schedule.plan(mayDuplicate: true, at: now)
            attempts += 1
        }
        #expect(attempts == 18 && schedule.plan(mayDuplicate: false, at: now) == .seconds(2))
        schedule.noteProgress()
        #expect(schedule.plan(mayDuplicate: true, at: now) == .milliseconds(500))
    }
}

@Suite struct TransferLimitTests {
    @Test func countLimitSurvivesASourceReconnect() {
        var limit = TransferLimit(.count(3))
        limit.sourceOpened(length: 10)
        #expect((0..<4).map { _ in limit.admit(isRedelivered: false) } == [true, true, true, false])
        limit.acknowledged(1, firstDeliveries: 1)
        limit.sourceOpened(length: 9)
        #expect(!limit.isReached)
        #expect((0..<3).map { _ in limit.admit(isRedelivered: true) } == [true, true, false])
        limit.acknowledged(2, firstDeliveries: 0)
        #expect(limit.remaining == 0 && limit.isReached)
    }

    @Test func redeliveriesDoNotCountTowardsTheQueueLength() {
        var limit = TransferLimit(.queueLength)
        limit.sourceOpened(length: 1)
        #expect([true, true, false, false].map { limit.admit(isRedelivered: $0) } == [true, true, true, false])
        limit.acknowledged(3, firstDeliveries: 1)
        #expect(limit.remaining == 0 && limit.isReached)
    }
}

@Suite struct LinkPlacementTests {
    private func nodes(_ numbers: UInt16..., incarnation: UInt32 = 1) -> [(id: NodeID, incarnation: Incarnation)] {
        numbers.map { (NodeID($0), Incarnation(incarnation)) }
    }

    @Test func onlyTheLinksOfAFailedNodeMoveAndTheirEpochsGrow() {
        let slots = Array(0..<6)
        var placement = LinkPlacement()
        placement.assign(slots, to: nodes(1, 2, 3), now: WallTime(milliseconds: 50)) { _ in nil }
        #expect(slots.map { placement[$0]?.node.rawValue } == [1, 2, 3, 1, 2, 3])
        // The new metadata leader's clock is behind.
        placement.assign(slots, to: nodes(1, 3), now: WallTime(milliseconds: 10)) { $0 == 1 ? NodeID(3) : nil }
        #expect(slots.map { placement[$0]?.node.rawValue } == [1, 3, 3, 1, 1, 3])
        #expect(slots.map { placement[$0]?.epoch } == [50, 51, 50, 50, 51, 50])
    }

    @Test func aDrainedNodeRunsNothingUntilItRestarts() {
        var placement = LinkPlacement()
        placement.assign([0], to: nodes(1, 2), now: .zero) { _ in nil }
        placement.setDrained(true, NodeID(1), Incarnation(1))
        placement.assign([0], to: nodes(1, 2), now: .zero) { _ in NodeID(1) }
        #expect(placement[0]?.node == NodeID(2))
        placement.assign([0], to: nodes(1, incarnation: 2), now: .zero) { _ in nil }
        #expect(placement[0]?.node == NodeID(1))
    }

    @Test func aRestartedNodeGetsANewEpoch() {
        var placement = LinkPlacement()
        placement.assign([0], to: nodes(1), now: WallTime(milliseconds: 50)) { _ in nil }
        placement.assign([0], to: nodes(1, incarnation: 2), now: WallTime(milliseconds: 70)) { _ in nil }
        #expect(placement[0]?.epoch == 70)
    }
}
