import AMQP
import Management
import ManagementFormat
import Primitives
import Testing

/// Single messages over HTTP: request parsing, and how messages are rendered.
@Suite struct MessageTests {
    private let validRequest: JSON = ["ackmode": "ack_requeue_true", "count": .integer(3), "encoding": "auto"]

    private func requestWith(_ name: String, _ value: JSON?) throws -> MessageRequest {
        guard case .object(var members) = validRequest else { throw CancellationError() }
        members[name] = value
        return try MessageRequest(.object(members))
    }

    @Test func parsesValidRequests() throws {
        let plainRequest = try MessageRequest(validRequest)
        #expect(
            plainRequest.mode == .ack_requeue_true && plainRequest.count == 3 && plainRequest.showsText
                && plainRequest.truncate == nil)
        #expect(try requestWith("count", "5").count == 5)
        #expect(try requestWith("truncate", .integer(50_000)).truncate == 50_000)
        #expect(try !requestWith("encoding", "base64").showsText)
    }

    @Test(
        arguments: [
            ("ackmode", nil), ("ackmode", "keep"), ("count", nil), ("count", .integer(-1)), ("count", "many"),
            ("encoding", nil), ("encoding", "text"), ("truncate", "a"),
        ] as [(String, JSON?)])
    func refusesInvalidRequests(name: String, value: JSON?) {
        #expect(throws: (any Error).self) { try requestWith(name, value) }
    }

    @Test func rendersBodiesAsTextOrBase64() throws {
        let plainRequest = try MessageRequest(validRequest)
        #expect(MessageJSON.show(Array("né".utf8), plainRequest) == ("né", "string"))
        #expect(MessageJSON.show([0xff, 0], plainRequest) == ("/wA=", "base64"))
        #expect(MessageJSON.show(Array("abc".utf8), try requestWith("truncate", .integer(2))) == ("ab", "string"))
        #expect(MessageJSON.show(Array("abc".utf8), try requestWith("encoding", "base64")) == ("YWJj", "base64"))
        #expect(MessageJSON.show([], plainRequest) == ("", "string"))
    }

    @Test func propertiesRoundTrip() throws {
        let json: JSON = [
            "content_type": "text/plain", "content_encoding": "gzip", "headers": ["n": .integer(1), "t": ["s": "x"]],
            "delivery_mode": .integer(2), "priority": .integer(9), "correlation_id": "c", "reply_to": "r",
            "expiration": "60000", "message_id": "m", "timestamp": .integer(1_700_000_000), "type": "t",
            "user_id": "guest", "app_id": "a", "cluster_id": "x",
        ]
        let properties = try BasicProperties(json)
        #expect(properties.deliveryMode == 2 && properties.headers?["n"] == .int64(1))
        let encoded = properties.encoded()
        let decoded = try encoded.withUnsafeBytes { bytes throws(AMQPError) in try BasicProperties(decoding: bytes) }
        #expect(JSON(decoded) == json)
        #expect(JSON(BasicProperties()) == .object([:]))
        // Some tools write an empty object as `[]`.
        #expect(try BasicProperties([]) == BasicProperties())
    }

    @Test(
        arguments: [
            ["delivery_mode": "2"], ["priority": .integer(256)], ["headers": "x"], ["colour": "red"],
            ["timestamp": .integer(-1)], ["message_id": .string(String(repeating: "x", count: 256))], "x",
        ] as [JSON])
    func refusesInvalidProperties(json: JSON) { #expect(throws: (any Error).self) { try BasicProperties(json) } }
}
