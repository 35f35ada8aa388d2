import Bench
import FaultProbes
import Primitives
import Testing

private func send(_ sequence: UInt64, of connection: UInt32 = 0) -> Send {
    Send(connection: connection, sequence: sequence)
}

@Suite struct StormRuleTests {
    @Test func plainQueueMustNotDeadLetter() {
        var rule = PlainRule()
        #expect(rule.recordDeadLetter(StormDeadLetter(send(0), reason: "rejected")) != nil)
        #expect(rule.deliver(StormDelivery(send(0), consumer: 0)) == nil)
    }

    /// A transaction may have committed although the client received no reply.
    @Test func transactionalQueueMayRedeliverOnlyWithTheFlag() {
        var checks = StormChecks(rules: [TransactionRule(), PlainRule()])
        checks.settle(send(0))
        for queue in 0...1 {
            checks.deliver(StormDelivery(send(0), consumer: 0, redelivered: true), queue: queue)
            #expect(checks.acksUndone == UInt64(queue))
        }
        checks.deliver(StormDelivery(send(0), consumer: 0), queue: 0)
        #expect(checks.acksUndone == 2)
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

@Suite struct StormChecksTests {
    @Test func redeliveryAfterASettledAckIsAViolation() {
        var checks = StormChecks(rules: [PlainRule()])
        // The ack is not known to be applied yet: it may have been lost with the consumer's node.
        checks.deliver(StormDelivery(send(0), consumer: 0, redelivered: true), queue: 0)
        #expect(checks.acksUndone == 0)
        checks.settle(send(0))
        checks.deliver(StormDelivery(send(0), consumer: 0, redelivered: true), queue: 0)
        #expect(checks.acksUndone == 1 && checks.notes.last?.contains("delivered after its ack") == true)
    }

    @Test func aDeadLetterMayBeRepeatedButNotFollowASettledAck() {
        var checks = StormChecks(rules: [LengthRule(limit: 1)])
        for _ in 0..<2 { checks.record(StormDeadLetter(send(0), reason: "maxlen"), queue: 0) }
        #expect(checks.deadLetterCounts == ["maxlen": 2] && checks.notes.isEmpty)
        checks.settle(send(1))
        checks.record(StormDeadLetter(send(1), reason: "maxlen"), queue: 0)
        #expect(checks.acksUndone == 1 && checks.ruleViolations == 0)
    }

    @Test func ruleViolationsAreRecorded() {
        var checks = StormChecks(rules: [LengthRule(limit: 1)])
        checks.record(StormDeadLetter(send(0), reason: "expired"), queue: 0)
        checks.apply(in: 0) { $0.measure(2) }
        #expect(checks.ruleViolations == 2 && checks.notes.count == 2)
    }
}
