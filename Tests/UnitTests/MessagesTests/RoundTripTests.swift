import AMQP
import AMQP10
import Messages
import Primitives
import Testing

@Suite struct RoundTripTests {
    private func pairs(_ items: KeyValuePairs<String, AMQP10Value>, key: (String) -> AMQP10Value) -> AMQP10Value {
        .map(items.map { AMQP10Value.Pair(key($0.key), $0.value) })
    }

    private func message(headers: FieldTable) -> BasicMessage {
        var message = BasicMessage()
        message.properties.deliveryMode = 2
        message.properties.headers = headers
        return message
    }

    @Test func randomAMQP091MessagesRoundTrip() throws {
        for seed in 0..<UInt64(2_000) {
            var generator = MessageGenerator(random: SeededRandom(seed: seed))
            let message = try generator.basicMessage()
            let converted = try message.converted()
            let order = converted.sections.map(\.section.rawValue)
            try #require(order == order.sorted() && order.first == MessageSection.header.rawValue, "seed \(seed)")
            let roundTripped = try converted.converted()
            try #require(
                roundTripped.normalized == message.normalized, "seed \(seed): \(message) became \(roundTripped)")
        }
    }

    @Test func randomAMQP10MessagesRoundTrip() throws {
        for seed in 0..<UInt64(2_000) {
            var generator = MessageGenerator(random: SeededRandom(seed: seed))
            let message = generator.sectionList()
            let roundTripped = try message.converted().converted()
            try #require(
                roundTripped.normalized == message.normalized, "seed \(seed): \(message) became \(roundTripped)")
        }
    }

    @Test func plainMessageFastPathMatchesTheGeneralConversion() throws {
        for seed in 0..<UInt64(1_000) {
            var generator = MessageGenerator(random: SeededRandom(seed: seed))
            var message = try generator.basicMessage()
            guard message.properties.headers?.isEmpty != true else { continue }
            let expected = try message.converted().normalized
            // The conversion drops this header, but its presence disables the fast path for plain messages.
            let fields = (message.properties.headers?.fields ?? []) + [FieldTable.Field("x-opt-amqp-body", "unknown")]
            message.properties.headers = FieldTable(fields)
            try #require(try message.converted().normalized == expected, "seed \(seed)")
        }
    }

    @Test func aDeliveryHasOneHeaderAndTheConvertedSections() throws {
        for message in [message(headers: ["plain": 1]), message(headers: ["table": .table([:])])] {
            var writer = ByteWriter()
            try message.envelope().withUnsafeBytes { buffer throws in
                try MessageView(buffer).appendAMQP10(isFirstDelivery: true, failures: 0, to: &writer)
            }
            let delivered = try SectionList(decoding: writer.take())
            #expect(delivered[.header, HeaderField.firstAcquirer.rawValue] == .boolean(true))
            #expect(Array(delivered.normalized.dropFirst()) == Array(try message.converted().normalized.dropFirst()))
        }
    }

    @Test func losslessConversionAttachesNoOriginals() throws {
        let sent = SectionList([
            (.properties, .list([.uuid(AMQP10Value.Bits128(high: 1, low: 2)), .null, .null, .string("news")])),
            (.applicationProperties, pairs(["n": .short(1)], key: AMQP10Value.string)), (.data, .binary(Bytes("b"))),
        ])
        #expect(try sent.converted().properties.headers == ["x-opt-amqp-subject": "news", "n": .int16(1)])
        let converted = try message(headers: ["t": .table(["n": 1])]).converted()
        let table = pairs(["t": pairs(["n": .int(1)], key: AMQP10Value.string)], key: AMQP10Value.string)
        #expect(converted[.messageAnnotations, "x-opt-headers"] == table)
        #expect(converted[.messageAnnotations, "x-opt-basic-properties"] == nil)
    }

    @Test func aStringOrABinaryValueArrivesAsPlainBytes() throws {
        for (value, layout) in [(AMQP10Value.string("é"), "string"), (.binary(Bytes("é")), "binary")] {
            let converted = try SectionList([(.value, value)]).converted()
            #expect(converted.body == Bytes("é") && converted.properties.type == nil)
            #expect(converted.properties.headers == ["x-opt-amqp-body": .string(layout)])
        }
    }

    @Test func changesToHeadersWinOverTheOriginals() throws {
        let values = pairs(["changed": .ulong(1), "removed": .ulong(2), "kept": .ulong(3)], key: AMQP10Value.string)
        var message = try SectionList([
            (.properties, .list([.binary(Bytes("id"))])), (.applicationProperties, values), (.value, .string("text")),
        ]).converted()
        message.properties.messageID = "new"
        message.properties.headers?["changed"] = .int64(5)
        message.properties.headers?["removed"] = nil
        message.properties.headers?["kept"] = .int8(3)
        message.body = Bytes([0xFF])
        let expected = SectionList([
            (.header, .list([.boolean(false)])), (.properties, .list([.string("new")])),
            (.applicationProperties, pairs(["changed": .long(5), "kept": .ulong(3)], key: AMQP10Value.string)),
            (.data, .binary(Bytes([0xFF]))),
        ])
        #expect(try message.converted().normalized == expected.normalized)
    }

    @Test func changesToApplicationPropertiesWinOverTheOriginals() throws {
        let price = FieldValue.decimal(scale: 2, value: 150)
        var converted = try message(headers: ["changed": price, "removed": price, "kept": price]).converted()
        let index = try #require(converted.sections.firstIndex { $0.section == .applicationProperties })
        converted.sections[index].value = pairs(["changed": .double(2), "kept": .double(1.5)], key: AMQP10Value.string)
        #expect(try converted.converted().properties.headers == ["changed": .double(2), "kept": price])
    }

    @Test func originalsCannotSetTheUserOrTheRoute() throws {
        let forgedMessage = SectionList([
            (.messageAnnotations, pairs(["x-exchange": .string("other")], key: AMQP10Value.symbol)),
            (.properties, .list([.null, .binary(Bytes(String(repeating: "u", count: 256)))])),
        ])
        let converted = try message(headers: ["x-opt-amqp-sections": .bytes(forgedMessage.encoded)]).converted()
        #expect(converted[.properties, PropertyField.userID.rawValue] == .null)
        #expect(converted[.messageAnnotations, "x-exchange"] == .string("e"))
    }

    @Test func theBrokersPropertiesTakePrecedence() throws {
        let sent = SectionList([
            (.header, .list([.boolean(true), .null, .uint(50)])),
            (.messageAnnotations, pairs(["x-a": .int(1)], key: AMQP10Value.symbol)),
            (.applicationProperties, pairs(["b": .int(1), "c": .int(1)], key: AMQP10Value.string)),
            (.data, .binary(Bytes("b"))),
        ])
        var brokerSetProperties = BasicProperties()
        brokerSetProperties.headers = ["x-a": 2, "b": 2]
        let properties = try sent.converted(brokerProperties: brokerSetProperties).properties
        #expect(properties.expiration == nil && properties.headers == ["c": 1, "x-a": 2, "b": 2])
        let envelope = BasicMessage(properties: brokerSetProperties, body: sent.encoded).envelope(format: .amqp10)
        try envelope.withUnsafeBytes { buffer throws in
            let view = try MessageView(buffer)
            #expect(MessageConversion.amqp091Properties(of: view) == properties)
            var writer = ByteWriter()
            MessageConversion.appendEnvelope(view, offset: 3, to: &writer)
            let header = try writer.take().withUnsafeBytes { copy throws in
                MessageConversion.amqp091Properties(of: try MessageView(copy)).headers?["c"]
            }
            #expect(header == 1, "the copy is still in the format of AMQP 1.0")
        }
    }

    @Test func deathsHaveRabbitMQsLayout() throws {
        let dead = message(headers: ["x-death": .array([.table(MessageGenerator.death)]), "x-a": "q", "other": 1])
        let death = pairs(
            [
                "ttl": .uint(50), "queue": .string("q"), "reason": .symbol("expired"), "count": .ulong(2),
                "first-time": .timestamp(9_000), "last-time": .timestamp(9_000), "exchange": .string("e"),
                "routing-keys": .array([.string("k")]),
            ], key: AMQP10Value.symbol)
        let annotations = dead.properties.encoded().withUnsafeBytes {
            MessageConversion.annotations(ofBrokerHeaders: $0)
        }
        #expect(
            .map(annotations) == pairs(["x-opt-deaths": .array([death]), "x-a": .string("q")], key: AMQP10Value.symbol))
        let converted = try dead.converted()
        #expect(converted[.messageAnnotations, "x-opt-deaths"] == .array([death]))
        #expect(converted[.messageAnnotations, "x-opt-basic-properties"] == nil)
    }

    @Test func conversionRespectsTheDepthAndSizeLimitsOfBothFormats() throws {
        for depth in [30, 31, FieldTable.maximumDepth - 1] {
            let deep = message(headers: ["deep": (0..<depth).reduce(FieldValue.void) { inner, _ in .array([inner]) }])
            #expect(try deep.converted().converted().normalized == deep.normalized)
        }
        let wide = FieldValue.array(Array(repeating: .void, count: 40_000))
        let roundTripped = try message(headers: ["x-a": wide, "x-b": wide]).converted().converted()
        #expect(roundTripped.properties.headers?.fields.map(\.name) == ["x-a"])

        let deep = (0..<AMQP10Value.maximumDepth).reduce(AMQP10Value.null) { inner, _ in .list([inner]) }
        let sent = SectionList([(.messageAnnotations, pairs(["x-a": deep], key: AMQP10Value.symbol))])
        let converted = try sent.converted()
        #expect(converted.body == sent.encoded && converted.properties.type == "amqp-1.0")
    }
}
