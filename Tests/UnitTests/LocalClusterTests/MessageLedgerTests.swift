import AMQP
import ClientObserver
import Primitives
import Testing

struct MessageLedgerTests {
    private let ledger = MessageLedger()

    private var missing: [MessageSummary.Missing.Reason: Int] {
        Dictionary(ledger.summary(at: 100).missing.map { ($0.reason, $0.count) }, uniquingKeysWith: +)
    }

    /// Confirms messages 0 to 9, and loses 10 and 11 before they reach the node.
    private func loseTwo(body: (Int) -> String, id: (Int) -> String? = { _ in nil }) {
        var client = ObservedClient(1, ledger)
        for number in 0..<10 { client.publish(body(number), id: id(number)) }
        client.loseNextPublishes()
        for number in 10..<12 { client.publish(body(number), id: id(number), answer: nil) }
        client.end()
    }

    private func resume(from first: Int, body: (Int) -> String, id: (Int) -> String? = { _ in nil }) {
        var client = ObservedClient(2, ledger)
        for number in first..<20 { client.publish(body(number), id: id(number)) }
    }

    @Test(arguments: [(10, 0), (11, 1), (12, 2)]) func onlyMessagesThatAreNotResentAreLost(resumed: Int, lost: Int) {
        loseTwo { "order \($0)" }
        resume(from: 12) { "order \($0)" }
        var lateClient = ObservedClient(3, ledger)
        for number in resumed..<12 { lateClient.publish("order \(number)") }
        #expect(missing == (lost > 0 ? [.unstored: lost] : [:]))
        let route = ledger.summary(at: 100).routes[0]
        #expect(route.published == 22 - lost && route.confirmed == 20 - lost)
    }

    @Test(arguments: [10, 12]) func identicalBodiesAreUnrecognizable(resumed: Int) {
        loseTwo { _ in "tick" }
        resume(from: resumed) { _ in "tick" }
        #expect(missing == [.unrecognizable: 2])
    }

    @Test(arguments: [10, 12]) func messageIDDistinguishesIdenticalBodies(resumed: Int) {
        loseTwo(body: { _ in "tick" }, id: { "id-\($0)" })
        resume(from: resumed, body: { _ in "tick" }, id: { "id-\($0)" })
        #expect(missing == (resumed == 10 ? [:] : [.unstored: 2]))
    }

    @Test(arguments: [
        ("2027-01-04T10:00:01.5Z", "2027-01-04T10:00:02.5Z"), ("1799000001", "1799000002"), ("try 100", "try 200"),
        ("\u{1}a", "\u{1}b"), ("first", "second"),
    ])
    func aBodyThatChangesWithEachAttemptIsNotLost(first: String, second: String) {
        loseTwo { "order \($0) \(first)" }
        resume(from: 10) { "order \($0) \(second)" }
        #expect(missing == [.unrecognizable: 2])
    }

    private static func random() -> String {
        (0..<2).map { _ in String(UInt64.random(in: (1 << 60)...(.max)), radix: 16) }.joined()
    }
    private static let names = (0..<20).map { "job" + String(repeating: "x", count: $0) }

    @Test func newRandomIDPerAttemptIsUnrecognizable() {
        loseTwo(body: { _ in "tick" }, id: { _ in Self.random() })
        resume(from: 10, body: { _ in "tick" }, id: { _ in Self.random() })
        #expect(missing == [.unrecognizable: 2])
    }

    @Test(arguments: ["id", "trace_id"]) func aRandomValueIdentifiesAMessageUnlessItIsANonce(label: String) {
        loseTwo { _ in "{'\(label)': '\(Self.random())'}" }
        resume(from: 12) { _ in "{'\(label)': '\(Self.random())'}" }
        #expect(missing == [label == "id" ? .unstored : .unrecognizable: 2])
    }

    @Test(arguments: [10, 12]) func wordsIdentifyAMessageWithoutNumbers(resumed: Int) {
        loseTwo { "\(Self.names[$0]) \(Self.random())" }
        resume(from: resumed) { "\(Self.names[$0]) again \(Self.random())" }
        #expect(missing == [resumed == 10 ? .unrecognizable : .unstored: 2])
    }

    @Test func aMessageThatGoesToAnotherQueueIsNotLost() {
        loseTwo { "order \($0)" }
        var client = ObservedClient(2, ledger)
        client.send(BasicPublish(exchange: "", routingKey: "spill"), from: .client, body: "order 10")
        #expect(missing == [.unrecognizable: 1, .unstored: 1])
    }

    @Test func resendBeforeTheOldConnectionEndsIsRecognized() {
        var silent = ObservedClient(1, ledger)
        silent.publish("order 10", answer: nil)
        resume(from: 10) { "order \($0)" }
        silent.end()
        #expect(missing.isEmpty)
    }

    @Test(arguments: [false, true]) func aDeliveryProvesThatAnUnconfirmedMessageWasStored(isDelivered: Bool) {
        var (publisher, consumer) = (ObservedClient(1, ledger), ObservedClient(2, ledger))
        publisher.publish("order 1", answer: nil)
        publisher.end()
        if isDelivered {
            consumer.send(BasicGet(queue: "q"))
            let got = BasicGetOk(deliveryTag: 1, redelivered: false, exchange: "", routingKey: "q", messageCount: 0)
            consumer.send(got, from: .node, body: "order 1")
        }
        #expect(missing == (isDelivered ? [:] : [.unanswered: 1]))
    }

    @Test func aRefusedMessageIsNotStored() {
        var client = ObservedClient(1, ledger)
        client.publish("order 1", answer: false)
        #expect(missing == [.refused: 1])
    }

    @Test(arguments: [false, true]) func aReturnedMessageIsMissingUntilItIsSentAgain(resends: Bool) {
        var client = ObservedClient(1, ledger)
        client.publish("order 1", answer: nil)
        client.send(
            BasicReturn(replyCode: 312, replyText: "", exchange: "", routingKey: "q"), from: .node, body: "order 1")
        client.send(BasicAck(deliveryTag: 1), from: .node)
        if resends { client.publish("order 1") }
        #expect(missing == (resends ? [:] : [.returned: 1]))
        #expect(ledger.summary(at: 100).routes[0].confirmed == (resends ? 1 : 0))
    }

    @Test func aRefusedMessageWithANewBodyIsNotLost() {
        var client = ObservedClient(1, ledger)
        for number in 0..<10 { client.publish("order \(number + 10), try 1") }
        client.publish("order 77, try 1", answer: false)
        client.publish("order 77, try 2")
        #expect(missing == [.unrecognizable: 1])
    }

    @Test(arguments: [false, true]) func aTransactionThatItsClientLeavesOpenIsMissing(isOrderly: Bool) {
        var client = ObservedClient(1, ledger)
        client.send(TxSelect())
        client.publish("order 1", answer: nil)
        if isOrderly { client.send(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)) }
        client.end()
        #expect(missing == [isOrderly ? .uncommitted : .unstored: 1])
    }

    @Test func aWorkerThatWasKilledOnPurposeLosesNothing() {
        var client = ObservedClient(1, ledger)
        client.publish("order 1", answer: nil)
        client.end(wasKilledOnPurpose: true)
        #expect(missing.isEmpty)
    }

    @Test func routingKeysBeyondTheLimitShareOneRoute() {
        var client = ObservedClient(1, ledger)
        for number in 0..<21_000 {
            client.send(BasicPublish(exchange: "e", routingKey: "\(number)"), from: .client, body: "x")
        }
        let summary = ledger.summary(at: 100)
        #expect(!summary.isIncomplete && summary.routes.count == 20_001 && summary.routes.last?.published == 1_000)
    }
}
