import AMQP
import AMQP10
import Messages
import Primitives
import Testing

@Suite struct DeduplicationHeadersTests {
    /// The deduplication key and directives of a message, in both stored formats.
    private func marks(_ headers: FieldTable) throws -> [DeduplicationHeaders?] {
        let source = try #require(GroupKeySource("header:job"))
        var properties = BasicProperties()
        properties.headers = headers
        let message = BasicMessage(properties: properties)
        let converted = BasicMessage(body: try message.converted().encoded)
        return try [message.envelope(), converted.envelope(format: .amqp10)].map { envelope in
            try envelope.withUnsafeBytes { buffer throws -> DeduplicationHeaders? in
                let view = try MessageView(buffer)
                return DeduplicationHeaders(view, body: view.body, key: source, seed: 7)
            }
        }
    }

    /// The digests are those of Python's `hashlib.blake2b(bytes(range(length)), digest_size=16, salt=...)`.
    @Test func theHashMatchesTheReference() {
        let vectors: [(length: Int, salt: UInt64, low: UInt64, high: UInt64)] = [
            (0, 0, 0x40BD_EFD9_4169_E6CA, 0x7076_A68E_7588_4D4E),
            (3, 0, 0x1B0C_3697_0D0B_5CA7, 0x5A39_A0B6_6E49_83A7),
            (3, 7, 0x22C3_0E61_B114_8349, 0xCDDD_4ABC_9EF7_A070),
            (127, 7, 0xC19E_E87D_89FB_DF26, 0x22D9_313C_E855_D049),
            (128, 7, 0x121E_36C5_409A_C9CA, 0x01AD_BF90_F889_1E1A),
            (129, 7, 0xF6F7_76D5_9E22_723C, 0x5F7D_961D_4F97_AE9D),
            (256, 258, 0x4C13_D4B6_FDC8_55B6, 0x9B62_836F_4C66_D09D),
        ]
        for vector in vectors {
            let hash = (0..<vector.length).map { UInt8($0) }.withUnsafeBytes { BLAKE2b.hash($0, salt: vector.salt) }
            #expect([hash.low, hash.high] == [vector.low, vector.high], "\(vector.length) bytes")
        }
    }

    @Test(arguments: [FieldValue.string("42"), .bytes(Bytes("42")), .int8(42), .int64(42)])
    func keyHashDependsOnlyOnTheTextValue(key: FieldValue) throws {
        let expected = Bytes("42").withUnsafeBytes { BLAKE2b.hash($0, salt: 7) }
        for found in try marks(["job": key]) { #expect(found?.hash.low == expected.low) }
    }

    @Test(arguments: [FieldValue.string(""), .void, .array([.int8(1)])])
    func emptyAndNonScalarValuesAreNotKeys(key: FieldValue) throws {
        for found in try marks(["job": key, "x-cancel": .bool(true)]) { #expect(found == nil) }
    }

    @Test func directivesMayBeStrings() throws {
        let cases: [(value: FieldValue, cancels: Bool, ttl: UInt64?)] = [
            (.bool(true), true, nil), (.string("True"), true, nil), (.int32(1), true, 1), (.bool(false), false, nil),
            (.string("false"), false, nil), (.string("0"), false, 0), (.double(5e3), false, 5_000),
            (.int64(-1), false, nil),
        ]
        for one in cases {
            for found in try marks(["job": .string("a"), "x-cancel": one.value, "x-cache-ttl": one.value]) {
                #expect(found?.cancels == one.cancels)
                #expect(found?.cacheTTL == one.ttl)
            }
        }
    }

    @Test func aDeliveryTimeIsANumberTextOrTimestamp() {
        let now = WallTime(milliseconds: 1_799_999_999_750)
        let future: [FieldValue] = [
            .int64(1_800_000_000_000), .double(1.8e12), .string("1800000000000"), .timestamp(1_800_000_000),
            .timestamp(1_800_000_000_000),
        ]
        for value in future { #expect(value.delay(from: now) == 250) }
        let others: [FieldValue] = [.int64(.min), .int32(5), .double(.nan), .string("soon"), .timestamp(0), .void]
        for value in others { #expect(value.delay(from: now) == nil) }
    }
}
