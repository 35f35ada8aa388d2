import AMQP
import AMQP10
import Messages
import Primitives
import Testing

@Suite struct GroupKeyTests {
    private static let uuid = "urn:uuid:00112233-4455-6677-8899-aabbccddeeff"

    /// Checks that the message has the key in both stored formats.
    private func expect(_ key: String?, at text: String, in properties: BasicProperties) throws {
        let source = try #require(GroupKeySource(text))
        let message = BasicMessage(properties: properties)
        let converted = BasicMessage(body: try message.converted().encoded)
        for envelope in [message.envelope(), converted.envelope(format: .amqp10)] {
            let extractedKey = envelope.withUnsafeBytes { source.key(of: $0) }
            #expect(extractedKey == key.map { Bytes($0) }, "\(text)")
        }
    }

    private func properties(_ name: String, _ value: FieldValue) -> BasicProperties {
        var properties = BasicProperties()
        properties.headers = FieldTable([FieldTable.Field("other", .string("o")), FieldTable.Field(name, value)])
        return properties
    }

    private func hash(_ value: FieldValue, seed: UInt64) throws -> UInt64? {
        try BasicMessage(properties: properties("k", value)).envelope().withUnsafeBytes { buffer throws in
            let view = try MessageView(buffer)
            return GroupKeySource("header:k")?.hash(of: view, body: view.body, seed: seed)
        }
    }

    @Test(arguments: ["tenant", "x-tenant", "x-opt-amqp-subject"])
    func textsAndIntegersInHeadersAreKeys(name: String) throws {
        let cases: [(FieldValue, String?)] = [
            (.string("é"), "é"), (.bytes(Bytes("b")), "b"), (.uint32(0), "0"), (.int8(-7), "-7"), (.uint16(10), "10"),
            (.int64(.min), "-9223372036854775808"), (.string(""), nil), (.void, nil), (.bool(true), nil),
        ]
        for (value, key) in cases { try expect(key, at: "header:\(name)", in: properties(name, value)) }
        try expect(nil, at: "header:\(name)", in: properties(name.uppercased(), .string("a")))
    }

    @Test func propertiesAndRoutingKeysAreKeys() throws {
        let names: [(PropertyFlags, String)] = [
            (.correlationID, "correlation_id"), (.messageID, "message_id"), (.type, "type"), (.userID, "user_id"),
            (.appID, "app_id"), (.appID, "group_id"),
        ]
        for (flag, name) in names {
            var properties = BasicProperties()
            try expect(nil, at: "property:\(name)", in: properties)
            for key in ["k", GroupKeyTests.uuid] {
                properties[bytes: flag] = Bytes(key)
                try expect(key, at: "property:\(name)", in: properties)
            }
        }
        try expect("e", at: "routing-key", in: BasicProperties())
    }

    @Test func aDamagedMessageHasNoKey() throws {
        let source = try #require(GroupKeySource("header:k"))
        for envelope in [Bytes(), Bytes("x"), BasicMessage().envelope(format: .amqp10)] {
            let key = envelope.withUnsafeBytes { source.key(of: $0) }
            #expect(key == nil)
        }
    }

    @Test func theHashNeverChangesAndDependsOnTheTextAndTheSeed() throws {
        #expect(try hash(.string("42"), seed: 7) == 0xAD64_0C1C_31B5_79D0 as UInt64)
        #expect(try hash(.int16(42), seed: 7) == hash(.string("42"), seed: 7))
        #expect(try hash(.string("42"), seed: 8) != hash(.string("42"), seed: 7))
    }
}
