import AMQP
import Messages
import Primitives
import Testing

@Suite struct MessageViewTests {
    private func head(_ properties: Bytes, deaths: Int = 0, keys: ExtraRoutingKeys? = nil) -> EnvelopeHead {
        var head = EnvelopeHead()
        Bytes("x").withUnsafeBytes { exchange in
            Bytes("key").withUnsafeBytes {
                head.begin(exchange: exchange, routingKey: $0, deaths: deaths, extraRoutingKeys: keys)
            }
        }
        properties.withUnsafeBytes { head.finish(properties: $0) }
        return head
    }

    private func message(_ properties: Bytes, deaths: Int = 0, keys: ExtraRoutingKeys? = nil) -> Bytes {
        Bytes("body").withUnsafeBytes { head(properties, deaths: deaths, keys: keys).message(body: $0) }
    }

    private func properties(_ headers: FieldTable?, type: String? = nil) -> Bytes {
        var properties = BasicProperties()
        properties.headers = headers
        properties.type = type
        return properties.encoded()
    }

    private func failure(_ bytes: [UInt8]) -> UnreadableMessage? {
        bytes.withUnsafeBytes { buffer in
            do throws(UnreadableMessage) {
                _ = try MessageView(buffer)
                return nil
            } catch {
                return error
            }
        }
    }

    @Test func theStoredLayoutIsFixed() {
        let rest = [1] + Array("x".utf8) + [3] + Array("key".utf8) + [2, 0, 0, 0, 0, 0] + Array("body".utf8)
        #expect(message(properties(nil)).toArray() == [1] + rest)
        let keys = ExtraRoutingKeys(hidden: [Bytes("b")], ignoresCCHeader: true)
        #expect(message(properties(nil), deaths: 2, keys: keys).toArray() == [0, 3, 4, 0, 0, 0, 1, 1, 1, 98] + rest)
    }

    @Test(arguments: [0, 1, 254, 300], [nil, ExtraRoutingKeys(hidden: [Bytes("a"), Bytes("")])])
    func viewReturnsTheFieldsThatTheHeadWrote(deaths: Int, keys: ExtraRoutingKeys?) throws {
        try message(Bytes("props"), deaths: deaths, keys: keys).withUnsafeBytes { buffer in
            let view = try MessageView(buffer)
            let parts = [view.exchange, view.routingKey, view.properties, view.body]
            #expect(parts.map { String(decoding: $0, as: UTF8.self) } == ["x", "key", "props", "body"])
            #expect(view.deaths == min(deaths, 254))
            #expect(view.extraRoutingKeys == keys)
        }
    }

    @Test func aTruncatedHeadIsMalformed() {
        let completeMessage = message(Bytes("props"), keys: ExtraRoutingKeys(hidden: [Bytes("a")])).toArray()
        for count in 0..<completeMessage.count - "body".utf8.count {
            #expect(failure(Array(completeMessage[..<count])) == .malformed(.truncated))
        }
    }

    @Test func unknownFormatByteIsReported() {
        for format in UInt8.min...UInt8.max where format != MessageFormat.amqp10.rawValue {
            #expect(failure([0, 0, format]) == .unknownFormat(format))
            #expect(failure([0, 0, format] + message(Bytes("props")).toArray()) == .unknownFormat(format))
        }
        #expect(failure([0, 0]) == .malformed(.truncated))
        #expect("\(UnreadableMessage.unknownFormat(7))" == "unknown format 7")
    }

    @Test func headersAreFoundByTheirWholeName() throws {
        func find(_ name: StaticString, in properties: Bytes) throws -> FieldValue? {
            try message(properties).withUnsafeBytes { try MessageView($0).header(name)?.decoded }
        }
        let all = properties(["a": .int32(1), "ab": "text", "inner": .table(["b": .int32(2)])], type: "c")
        #expect(try find("a", in: all) == .int32(1))
        #expect(try find("ab", in: all) == "text")
        #expect(try find("b", in: all) == nil)
        #expect(try find("c", in: all) == nil)
        #expect(try find("a", in: properties(nil, type: "a")) == nil)
        #expect(try find("a", in: Bytes(Array(all.toArray().dropLast()))) == nil)
    }

    @Test func bccHeaderIsReplacedByHiddenKeys() throws {
        let keys = ExtraRoutingKeys(hidden: [Bytes("b")])
        var changedHead = head(properties(["BCC": .array(["b"]), "a": .int32(1)]))
        changedHead.removeHeader("BCC", keeping: keys)
        let storedMessage = Bytes("body").withUnsafeBytes { changedHead.message(body: $0) }
        #expect(storedMessage == message(properties(["a": .int32(1)]), keys: keys))
        var restored = EnvelopeHead()
        restored.restore(changedHead.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: changedHead.addressEnd)
        let parts = restored.withParts { [Bytes(copying: $0), Bytes(copying: $1), Bytes(copying: $2)] }
        #expect(parts == [Bytes("x"), Bytes("key"), properties(["a": .int32(1)])])
    }
}
