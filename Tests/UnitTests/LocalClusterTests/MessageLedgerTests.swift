import AMQP
import ClientObserver
import Primitives
import Testing

/// A connection that publishes with confirms to the queue `q`, or consumes from it.
private struct Client {
    private var tap: ClientTap
    private var published: UInt64 = 0

    init(_ number: Int, _ ledger: MessageLedger) {
        tap = ClientTap(ledger: ledger, connection: number)
        _ = tap.read(ProtocolHeader.octets[...], from: .client, at: 0)
        send(ConfirmSelect(), from: .client)
    }

    mutating func send(
        _ method: some MethodPayload, from sender: ClientTap.Sender, body: String? = nil, id: String? = nil
    ) {
        var writer = ByteWriter()
        method.encodeFrame(channel: 1, into: &writer)
        var bytes = writer.withUnsafeBytes { Array($0) }
        func frame(_ type: UInt8, _ payload: [UInt8]) {
            bytes += [type, 0, 1, 0, 0, 0, UInt8(payload.count)] + payload + [0xCE]
        }
        if let body {
            let properties: [UInt8] = id.map { [0, 0x80, UInt8($0.utf8.count)] + $0.utf8 } ?? [0, 0]
            frame(2, [0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, UInt8(body.utf8.count)] + properties)
            frame(3, Array(body.utf8))
        }
        _ = tap.read(bytes[...], from: sender, at: 1)
    }

    /// - Parameter answer: nil if the node sends neither a confirm nor a refusal.
    mutating func publish(_ body: String, id: String? = nil, answer: Bool? = true) {
        send(BasicPublish(exchange: "", routingKey: "q"), from: .client, body: body, id: id)
        published += 1
        if answer == true { send(BasicAck(deliveryTag: published), from: .node) }
        if answer == false { send(BasicNack(deliveryTag: published), from: .node) }
    }

    mutating func loseNextPublishes() { tap.droppedSender = .client }
    mutating func end(wasKilledOnPurpose: Bool = false) { tap.end(wasKilledOnPurpose: wasKilledOnPurpose, at: 2) }
}

struct MessageLedgerTests {
    private let ledger = MessageLedger()

    private var missing: [MessageSummary.Missing.Reason: Int] {
        Dictionary(ledger.summary().missing.map { ($0.reason, $0.count) }, uniquingKeysWith: +)
    }

    /// Confirms messages 0 to 9, and loses 10 and 11 before they reach the node.
    private func loseTwo(body: (Int) -> String, id: (Int) -> String? = { _ in nil }) {
        var client = Client(1, ledger)
        for number in 0..<10 { client.publish(body(number), id: id(number)) }
        client.loseNextPublishes()
        for number in 10..<12 { client.publish(body(number), id: id(number), answer: nil) }
        client.end()
    }

    private func resume(from first: Int, body: (Int) -> String, id: (Int) -> String? = { _ in nil }) {
        var client = Client(2, ledger)
        for number in first..<20 { client.publish(body(number), id: id(number)) }
    }

    @Test(arguments: [(10, 0), (11, 1), (12, 2)]) func onlyMessagesThatAreNotResentAreLost(resumed: Int, lost: Int) {
        loseTwo { "order \($0)" }
        resume(from: 12) { "order \($0)" }
        var lateClient = Client(3, ledger)
        for number in resumed..<12 { lateClient.publish("order \(number)") }
        #expect(missing == (lost > 0 ? [.unstored: lost] : [:]))
        let queue = ledger.summary().queues[0]
        #expect(queue.published == 22 - lost && queue.stored == 20 - lost)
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
        var client = Client(2, ledger)
        client.send(BasicPublish(exchange: "", routingKey: "spill"), from: .client, body: "order 10")
        #expect(missing == [.unrecognizable: 1, .unstored: 1])
    }

    @Test func resendBeforeTheOldConnectionEndsIsRecognized() {
        var silent = Client(1, ledger)
        silent.publish("order 10", answer: nil)
        resume(from: 10) { "order \($0)" }
        silent.end()
        #expect(missing.isEmpty)
    }

    @Test(arguments: [false, true]) func aDeliveryProvesThatAnUnconfirmedMessageWasStored(isDelivered: Bool) {
        var (publisher, consumer) = (Client(1, ledger), Client(2, ledger))
        publisher.publish("order 1", answer: nil)
        publisher.end()
        if isDelivered {
            let got = BasicGetOk(deliveryTag: 1, redelivered: false, exchange: "", routingKey: "q", messageCount: 0)
            consumer.send(got, from: .node, body: "order 1")
        }
        #expect(missing == (isDelivered ? [:] : [.unanswered: 1]))
    }

    @Test func aRefusedMessageIsNotStored() {
        var client = Client(1, ledger)
        client.publish("order 1", answer: false)
        #expect(missing == [.refused: 1])
    }

    @Test func aWorkerThatWasKilledOnPurposeLosesNothing() {
        var client = Client(1, ledger)
        client.publish("order 1", answer: nil)
        client.end(wasKilledOnPurpose: true)
        #expect(missing.isEmpty)
    }

    @Test func tooManyRoutingKeysMakeTheSummaryIncomplete() {
        var client = Client(1, ledger)
        for number in 0...20_000 {
            client.send(BasicPublish(exchange: "e", routingKey: "\(number)"), from: .client, body: "x")
        }
        #expect(ledger.summary().isIncomplete)
    }
}
