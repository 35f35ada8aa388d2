import Bench
import FaultProbes
import Primitives
import Testing

private func send(_ sequence: UInt64, of connection: UInt32 = 0) -> StormLedger.Send {
    StormLedger.Send(connection: connection, sequence: sequence)
}

@Suite struct StormRuleTests {
    @Test func plainQueueMustNotDeadLetter() {
        var rule = PlainRule()
        #expect(rule.recordDeadLetter(StormDeadLetter(send(0), reason: "rejected")) != nil)
        #expect(rule.deliver(StormDelivery(send(0), consumer: 0)) == nil)
    }

    /// A transaction may have committed although the client received no reply.
    @Test func transactionalQueueMayRedeliverOnlyWithTheFlag() {
        var ledger = StormLedger(run: 7, rules: [TransactionRule(), PlainRule()], start: .zero)
        for queue in 0...1 {
            let connection = ledger.open(publisher: 0, queue: queue, at: .zero)
            let stamp = ledger.send(on: connection, at: .zero)
            let send = ledger.deliver(stamp, queue: queue, consumer: 0, redelivered: false, at: .zero)
            #expect(send == StormLedger.Send(connection: connection, sequence: 0))
            ledger.settle(StormLedger.Send(connection: connection, sequence: 0))
            _ = ledger.deliver(stamp, queue: queue, consumer: 0, redelivered: true, at: .zero)
            #expect(ledger.acksUndone == UInt64(queue))
        }
        _ = ledger.deliver(
            MessageStamp(run: 7, publisher: 0, sequence: 0, time: .zero), queue: 0, consumer: 0, redelivered: false,
            at: .zero)
        #expect(ledger.acksUndone == 2)
    }

    @Test func groupKeyAllowsOneUnackedMessage() {
        var rule = GroupRule()
        #expect(rule.deliver(StormDelivery(send(0), consumer: 0)) == nil)
        #expect(rule.deliver(StormDelivery(send(4), consumer: 0)) == nil)
        #expect(rule.deliver(StormDelivery(send(0), consumer: 1, redelivered: true)) == nil)
        rule.acknowledge(send(0))
        #expect(rule.deliver(StormDelivery(send(1), consumer: 0)) == nil)
        #expect(rule.deliver(StormDelivery(send(2), consumer: 1)) != nil)
    }

    @Test func groupKeyOrderIsCheckedAcrossConsumers() {
        var rule = GroupRule()
        #expect(rule.deliver(StormDelivery(send(1), consumer: 0)) == nil)
        rule.acknowledge(send(1))
        #expect(rule.deliver(StormDelivery(send(0), consumer: 1, redelivered: true)) != nil)
    }

    @Test(arguments: [1, 2] as [UInt64]) func drainFasterThanTheDeliveryRateIsAViolation(spacing: UInt64) {
        var rule = DeliveryRateRule()
        rule.beginDrain(at: .zero)
        var isKept = true
        for number in UInt64(0)..<200 {
            let time = Instant.zero + Interval.milliseconds(number * spacing)
            if rule.deliver(StormDelivery(send(number), consumer: 0, time: time)) != nil { isKept = false }
        }
        #expect(isKept == (spacing == 2))
    }

    @Test func messagesMustNotExpireEarly() {
        var rule = TimeToLiveRule(milliseconds: 400)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(0), reason: "expired", age: .milliseconds(400))) == nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(1), reason: "expired", age: .seconds(20))) == nil)
        #expect(
            rule.recordDeadLetter(StormDeadLetter(send(2), reason: "expired", age: .milliseconds(390)))?.contains(
                "0.390")
                == true)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(3), reason: "maxlen", age: .seconds(20))) != nil)
    }

    @Test func dropHeadQueueMustStayWithinItsLimit() {
        var rule = LengthRule(limit: 60)
        #expect(rule.measure(60) == nil && rule.measure(61) != nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(0), reason: "maxlen")) == nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(0), reason: "expired")) != nil)
    }

    @Test func rejectPublishQueueMayExceedItsLimitByRequeuedMessages() {
        var rule = LengthRule(limit: 60, returnable: 40)
        #expect(rule.measure(100) == nil && rule.measure(101) != nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(0), reason: "maxlen")) != nil)
    }

    @Test func poisonMessageIsDeliveredAtMostLimitPlusOneTimes() {
        var rule = DeliveryLimitRule(limit: 3)
        let poison = (0..<100).map { send($0) }.filter(DeliveryLimitRule.isPoison)
        #expect(poison.count == 2)
        for _ in 0..<4 { #expect(rule.deliver(StormDelivery(poison[0], consumer: 0)) == nil) }
        #expect(rule.recordDeadLetter(StormDeadLetter(poison[0], reason: "delivery_limit")) == nil)
        #expect(rule.deliver(StormDelivery(poison[0], consumer: 0)) != nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(poison[0], reason: "expired")) != nil)
        // A rejection was lost with its connection.
        rule.lost(consumer: 0)
        #expect(rule.deliver(StormDelivery(poison[0], consumer: 0)) != nil)
        for _ in 0..<4 { #expect(rule.deliver(StormDelivery(poison[1], consumer: 0)) == nil) }
        rule.lost(consumer: 0)
        #expect(rule.deliver(StormDelivery(poison[1], consumer: 0)) == nil)
        #expect(rule.deliver(StormDelivery(poison[1], consumer: 0)) != nil)
    }

    @Test func deadLetteringBeforeTheDeliveryLimitIsAViolation() {
        var rule = DeliveryLimitRule(limit: 3)
        for _ in 0..<3 { _ = rule.deliver(StormDelivery(send(7), consumer: 0)) }
        #expect(rule.recordDeadLetter(StormDeadLetter(send(7), reason: "delivery_limit")) != nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(8), reason: "delivery_limit")) != nil)
        // A lost connection also counts as a failed delivery for in-flight messages.
        rule.lost(consumer: 0)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(7), reason: "delivery_limit")) == nil)
        #expect(rule.recordDeadLetter(StormDeadLetter(send(8), reason: "delivery_limit")) != nil)
    }

    @Test func priorityOrderIsCheckedOnlyDuringTheFinalDrain() {
        // Levels are 0, 1, 2, 0 …
        var rule = PriorityRule()
        for number in 0..<6 as Range<UInt64> { #expect(rule.deliver(StormDelivery(send(number), consumer: 0)) == nil) }
        rule.beginDrain(at: .zero)
        for number in [2, 5, 1, 4] as [UInt64] {
            #expect(rule.deliver(StormDelivery(send(number), consumer: 0)) == nil)
        }
        #expect(rule.deliver(StormDelivery(send(8), consumer: 0, redelivered: true)) == nil)
        #expect(rule.deliver(StormDelivery(send(11), consumer: 0)) != nil)
    }

    @Test func singleActiveConsumerChangesOnlyAfterALoss() {
        func violation(losses: Int, _ consumerOf: (UInt64) -> Int) -> String? {
            var rule = SingleActiveRule(consumers: 2)
            for number in 0..<100 as Range<UInt64> {
                _ = rule.deliver(StormDelivery(send(number), consumer: consumerOf(number)))
                _ = rule.deliver(StormDelivery(send(number), consumer: 2, redelivered: true))
            }
            for _ in 0..<losses { rule.lost(consumer: 0) }
            return rule.judge(after: .seconds(1))
        }
        #expect(violation(losses: 0) { $0 < 50 ? 0 : 1 } == nil)
        #expect(violation(losses: 0) { Int($0 % 2) } != nil)
        #expect(violation(losses: 0) { Int($0 / 10 % 2) } != nil)
        #expect(violation(losses: 1) { Int($0 / 10 % 2) } == nil)
    }
}

@Suite struct StormLetterTests {
    private func ledger(_ rule: any StormRule) -> (StormLedger, [MessageStamp]) {
        var ledger = StormLedger(run: 1, rules: [PlainRule(), rule], start: .zero)
        let connection = ledger.open(publisher: 0, queue: 1, at: .zero)
        let stamps = (0..<3).map { _ in ledger.send(on: connection, at: .zero) }
        for stamp in stamps { ledger.confirm(send(stamp.sequence), at: .zero) }
        return (ledger, stamps)
    }

    @Test func deadLetterAccountsForAConfirmedMessage() {
        var (ledger, stamps) = ledger(TimeToLiveRule(milliseconds: 1))
        #expect(ledger.unackedCount == 3)
        for stamp in stamps { ledger.recordDeadLetter(stamp, queue: 1, reason: "expired", at: .zero + .seconds(1)) }
        // After a failover, a dead letter may be repeated.
        ledger.recordDeadLetter(stamps[0], queue: 1, reason: "expired", at: .zero + .seconds(1))
        #expect(
            ledger.unackedCount == 0 && ledger.integrity.isClean && ledger.ruleViolations == 0 && ledger.notes.isEmpty)
        #expect(ledger.deadLetterCounts == ["expired": 4])
    }

    @Test func ruleViolationsAreRecorded() {
        var (ledger, stamps) = ledger(LengthRule(limit: 1))
        ledger.recordDeadLetter(stamps[0], queue: 1, reason: "expired", at: .zero)
        ledger.measure(2, queue: 1, at: .zero)
        #expect(ledger.ruleViolations == 2 && ledger.notes.count == 2)
    }

    @Test func finalChecksRecordViolations() {
        var (ledger, _) = ledger(SingleActiveRule(consumers: 2))
        let connection = ledger.open(publisher: 0, queue: 1, at: .zero)
        for number in 0..<100 {
            let stamp = ledger.send(on: connection, at: .zero)
            _ = ledger.deliver(stamp, queue: 1, consumer: number % 2, redelivered: false, at: .zero)
        }
        #expect(ledger.ruleViolations == 0)
        ledger.runFinalChecks(at: .zero)
        #expect(ledger.ruleViolations == 1)
    }

    @Test func deadLetterAfterASettledAckIsAViolation() {
        var (ledger, stamps) = ledger(LengthRule(limit: 1))
        ledger.settle(send(stamps[0].sequence))
        ledger.recordDeadLetter(stamps[0], queue: 1, reason: "maxlen", at: .zero)
        #expect(ledger.acksUndone == 1)
    }

    @Test func foreignAndCorruptDeadLettersAreCounted() {
        var (ledger, stamps) = ledger(LengthRule(limit: 1))
        ledger.recordDeadLetter(stamps[0], queue: nil, reason: "maxlen", at: .zero)
        ledger.recordDeadLetter(stamps[0], queue: 0, reason: "maxlen", at: .zero)
        #expect(ledger.foreign == 2)
        ledger.recordDeadLetter(nil, queue: 1, reason: "maxlen", at: .zero)
        #expect(ledger.corrupt == 1 && ledger.unackedCount == 3)
    }

    /// Order is checked separately for each priority.
    @Test func orderIsKeptWithinAPriority() {
        var (ledger, stamps) = ledger(PriorityRule())
        let connection = ledger.open(publisher: 0, queue: 1, at: .zero)
        stamps += (0..<6).map { _ in ledger.send(on: connection, at: .zero) }
        for index in [5, 8, 4, 7, 3, 6] {
            _ = ledger.deliver(stamps[index], queue: 1, consumer: 0, redelivered: false, at: .zero)
        }
        #expect(ledger.integrity.reordered == 0)
        let lateSends = (0..<6).map { _ in ledger.send(on: connection, at: .zero) }
        for index in [3, 0] {
            _ = ledger.deliver(lateSends[index], queue: 1, consumer: 0, redelivered: false, at: .zero)
        }
        #expect(ledger.integrity.reordered == 1)
    }
}
