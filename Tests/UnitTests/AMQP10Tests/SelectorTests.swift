import AMQP10
import Primitives
import Testing

@Suite struct SelectorTests {
    private static let applicationProperties: KeyValuePairs<String, AMQP10Value> = [
        "n": .int(7), "price": .double(2.5), "ratio": .float(1.1), "digits": .string("2"), "country": .string("UK"),
        "urgent": .boolean(true), "$größe_1": .long(1), "a-b": .string("it's"), "date": .int(1), "nothing": .null,
    ]

    private func message(
        header: [AMQP10Value] = [], properties: [AMQP10Value] = [], _ fields: [AMQP10Value.Pair]? = nil
    ) -> SelectorFields {
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.header)
        writer.writeAMQP10(.list(header))
        writer.writeAMQP10Descriptor(.properties)
        writer.writeAMQP10(.list(properties))
        writer.writeAMQP10Descriptor(.applicationProperties)
        writer.writeAMQP10(.map(fields ?? SelectorTests.applicationProperties.map { .init(.string($0.key), $0.value) }))
        return SelectorFields(writer.take())
    }

    /// The value in three-valued logic: it is unknown if neither the selector nor its negation matches.
    private func evaluate(_ text: String, _ fields: SelectorFields) throws -> Bool? {
        if try MessageSelector(text).matches(fields) == true { return true }
        return try MessageSelector("NOT (\(text))").matches(fields) == true ? false : nil
    }

    @Test(arguments: [
        "n = 7 and urgent", "n BeTwEeN 7 AND 8 AND country = 'UK'", "n NOT BETWEEN 8 AND 9", "n / 2 = 3", "-n / 2 = -3",
        "n / 2. = 3.5", "price = 25E-1", "price > .5", "ratio = 1.1f", "n = 0x7L", "n + 1 = 010", "n = 7d", "n = 7.0",
        "country in ('US', 'UK')", "country like '_K'", "missing is null", "nothing IS NULL", "urgent = true",
        "$größe_1 = 1", "\"a-b\" = 'it''s'", "date = 1", "missing = 1 OR TRUE", "country <> 'USA'", "n NOT LIKE '7'",
        "JMSPriority = 4", "JMSDeliveryMode = 'NON_PERSISTENT'", "JMSTimestamp = 0", "JMSType IS NULL",
    ])
    func trueSelectors(_ text: String) throws { #expect(try evaluate(text, message()) == true) }

    @Test(arguments: [
        "digits > 1", "digits = 2", "digits <> 2", "urgent <> 1", "country > 'A'", "ratio = 1.1", "n LIKE '7'",
        "country NOT IN ('UK')", "missing = 1 AND FALSE", "country = 'uk'", "n BETWEEN 8 AND missing", "N IS NOT NULL",
    ])
    func falseSelectors(_ text: String) throws { #expect(try evaluate(text, message()) == false) }

    @Test(arguments: [
        "missing = 1", "missing <> 1", "missing + 1 > 0", "missing IN ('a')", "missing LIKE '%'", "n / 0 = 1",
        "missing BETWEEN 1 AND 2", "missing = 1 OR FALSE", "JMSCorrelationID = ''",
    ])
    func unknownSelectors(_ text: String) throws { #expect(try evaluate(text, message()) == nil) }

    @Test(arguments: [
        "n =", "n BETWEEN 1", "n = 09", "n = 1e", "n = .", "n = 0x", "p.subject = 'a'", "[n] = 1", "like = 1",
        "JMSRedelivered", "n = 1e999", "n = 1x", "n = 99999999999999999999",
    ])
    func refusesInvalidSelectors(_ text: String) { #expect(throws: InvalidFilter.self) { try MessageSelector(text) } }

    @Test func headerFieldsAreThoseThatAConsumerSees() throws {
        let fields = message(
            header: [.boolean(true), .ubyte(200)],
            properties: [
                .string("ID:1"), .binary(Bytes("guest")), .null, .string("order"), .null, .string("plain"), .null,
                .null,
                .timestamp(9), .timestamp(5), .string("g"), .uint(3),
            ])
        for text in [
            "JMSDeliveryMode = 'PERSISTENT'", "JMSPriority = 9", "JMSMessageID = 'ID:1'", "JMSXUserID = 'guest'",
            "JMSType = 'order'", "JMSCorrelationID = 'plain'", "JMSExpiration = 9", "JMSTimestamp = 5",
            "JMSXGroupID = 'g'", "JMSXGroupSeq = 3",
        ] {
            #expect(try evaluate(text, fields) == true, "\(text)")
        }
    }

    @Test func identifiersOfOtherTypesHavePrefixes() throws {
        let cases: [(AMQP10Value, String)] = [
            (.string("1"), "NO_PREFIX:1"), (.ulong(42), "ULONG:42"), (.binary(Bytes([0xAB, 1])), "BINARY:AB01"),
            (.uuid(.init(high: 1, low: 0xFF)), "UUID:00000000-0000-0001-0000-0000000000ff"),
            (.string("ID:AMQP_ULONG:1"), "STRING:ID:AMQP_ULONG:1"),
        ]
        for (identifier, text) in cases {
            #expect(
                try evaluate("JMSMessageID = 'ID:AMQP_\(text)'", message(properties: [identifier])) == true, "\(text)")
        }
    }

    @Test func selectorStopsWhenItsStepBudgetIsExhausted() throws {
        let long = AMQP10Value.string(String(repeating: "a", count: 20_000))
        let filler = (0..<200).map { AMQP10Value.Pair(.string("k\($0)"), .null) }
        let pairs = [.init(.string("v"), long), .init(.string("w"), long)] + filler + [.init(.string("n"), .int(1))]
        for text in ["v LIKE '%aab'", "v <> w", "n IS NULL", "n = 2", "v NOT IN (w)"] {
            var steps = 1_000
            let selector = try MessageSelector(text)
            #expect(selector.matches(message(pairs), steps: &steps) == nil && steps == 0, "\(text)")
            #expect(selector.matches(message(pairs)) == false, "\(text)")
        }
    }

    @Test func nestedRangesEvaluateEachOperandOnce() throws {
        let text = (0..<30).reduce("n") { inner, _ in "(\(inner) BETWEEN 1 AND 9)" }
        #expect(try evaluate(text, message()) == false)
    }
}
