import AMQP
import AMQP10
import Messages
import Primitives
import Testing

@Suite struct MessageSearchTests {
    private func envelope(_ body: Bytes, _ properties: BasicProperties, _ format: MessageFormat) -> Bytes {
        let (exchange, key): (StaticString, StaticString) = ("shop", "order.paid")
        var head = EnvelopeHead()
        head.begin(exchange: exchange.bytes, routingKey: key.bytes, format: format)
        properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
        return body.withUnsafeBytes { head.message(body: $0) }
    }

    /// One message in both formats.
    private func orderMessages() throws -> [Bytes] {
        var properties = BasicProperties()
        properties.messageID = "m1"
        properties.type = "order"
        properties.headers = FieldTable([
            .init("body", .int32(7)), .init("x-tenant", .string("acme")), .init("customer", .string("42")),
        ])
        let plainMessage = envelope(Bytes("two crates"), properties, .amqp091)
        let sections = try plainMessage.withUnsafeBytes { bytes in
            var writer = ByteWriter()
            try MessageView(bytes).appendAMQP10Record(to: &writer)
            return writer.take()
        }
        return [plainMessage, envelope(sections, BasicProperties(), .amqp10)]
    }

    private func matches(_ message: Bytes, filter: String? = nil, text: String? = nil) throws -> Bool {
        let search = try MessageSearch(filter: filter, text: text)
        return try message.withUnsafeBytes {
            search.matches(try MessageView($0), publishedAt: .zero, deliveryCount: 2, now: WallTime(milliseconds: 5))
        }
    }

    @Test(arguments: [
        "m.body = 'two crates'", "message.body LIKE '%crate_'", "body = 7", "[x-tenant] = 'acme'", "exchange IS NULL",
        "m.exchange = 'shop'", "m.routing_key LIKE 'order.%'", "p.message_id = 'm1'", "m.type = 'order'",
        "h.priority = 4", "m.delivery_count = 2", "UTC() - m.published_at = 5", "p.subject IS NULL",
        "('acme') = [x-tenant]", "1 = 1", "body = '7'", "customer = 42", "customer IN (7, 42)", "customer > 41.5",
    ])
    func filterMatchesBothMessageFormats(_ filter: String) throws {
        for order in try orderMessages() {
            #expect(try matches(order, filter: filter, text: "crate"))
            #expect(try !matches(order, filter: "NOT (\(filter))"))
            #expect(try !matches(order, filter: filter, text: "acme"))
        }
    }

    @Test(arguments: ["[x-tenant] = 42", "[x-tenant] IN (1, 2)", "body = TRUE", "body < 'many'"])
    func comparisonsOfMismatchedTypesAreUnknown(_ filter: String) throws {
        for order in try orderMessages() {
            #expect(try !matches(order, filter: filter))
            #expect(try !matches(order, filter: "NOT (\(filter))"))
        }
    }

    @Test(arguments: [
        (["mail rejected", "wait expired"], "mail"), (["wait expired", "mail delivery_limit"], "mail"),
        (["second maxlen", "first expired"], "second"),
    ])
    func deadLetterOriginIsTheQueueWhereItLastFailed(deaths: [String], origin: String) throws {
        var properties = BasicProperties()
        let entries = deaths.map { $0.split(separator: " ").map(String.init) }.map {
            FieldValue.table(FieldTable([.init("queue", .string($0[0])), .init("reason", .string($0[1]))]))
        }
        properties.headers = FieldTable([.init("x-death", .array(entries))])
        let found = try envelope(Bytes(), properties, .amqp091).withUnsafeBytes { try MessageView($0).origin.queue }
        #expect(found == origin)
    }

    @Test(arguments: ["<> 'acme'", "NOT LIKE 'a%'", "NOT IN ('a')", "IS NOT NULL", "+ 1 > 5"])
    func aQuotedNameIsRefused(_ test: String) {
        let error = #expect(throws: MessageSearch.Invalid.self) {
            try MessageSearch(filter: "n = 1 OR \"tenant\" \(test)", text: nil)
        }
        #expect(error?.reason.contains("[tenant]") == true)
    }

    @Test func aTextIsFoundAtAnyOffset() throws {
        var random = SeededRandom(seed: 1)
        func randomLetters(_ counts: Range<Int>) -> [UInt8] {
            (0..<Int.random(in: counts, using: &random)).map { _ in UInt8.random(in: 97...98, using: &random) }
        }
        for _ in 0..<500 {
            let (body, text) = (randomLetters(0..<60), randomLetters(1..<9))
            let isContained = body.indices.contains { body[$0...].starts(with: text) }
            let message = envelope(Bytes(body), BasicProperties(), .amqp091)
            #expect(try matches(message, text: String(decoding: Bytes(text))) == isContained)
        }
    }

    @Test func streamFilterCannotReadStoredFields() {
        var filter = MessageFilter()
        #expect(throws: InvalidFilter.self) {
            try filter.add(.described(descriptor: .ulong(0x120), .string("m.body = 'a'")))
        }
    }
}
