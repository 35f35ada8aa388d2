import AMQP
import Foundation
import Management
import ManagementFormat
import Primitives
import Testing
import Topology

@Suite struct JSONTests {
    private func decode(_ text: String) throws -> JSON { try JSONDecoder().decode(JSON.self, from: Data(text.utf8)) }

    @Test(arguments: [
        "null", "true", "-7", "9223372036854775807", "1.5", "[]", "{}", #"["a",[1,null],{"b":false}]"#,
        #"{"a":{"b":[1,2]},"c":"d"}"#,
    ])
    func roundTrips(text: String) throws { #expect(try decode(text).description == text) }

    @Test func escapesQuotesBackslashesAndControlCharacters() throws {
        let text = "quote \" slash / back \\ line \n tab \t bell \u{7} é 😀"
        let encodedText = JSON.string(text).description
        #expect(encodedText == #""quote \" slash / back \\ line \n tab \t bell \u0007 é 😀""#)
        #expect(try decode(encodedText) == .string(text))
    }

    @Test func nonFiniteNumbersAreWrittenAsNull() throws {
        #expect(JSON.number(.infinity).description == "null")
        let encoded = try JSONEncoder().encode([JSON.number(.nan), JSON.number(0.5)])
        #expect(String(decoding: encoded, as: UTF8.self) == "[null,0.5]")
    }

    private struct Sample: Encodable {
        enum Shape: Encodable { case point, line(length: Int8), pair(UInt16, [Float]) }
        enum Colour: String, Encodable { case red }

        var text = "quote \" slash / line \n é"
        var absent: Int?
        var optionals: [Int32?] = [1, nil]
        var numbers = [0, -1.5, 2, 1e300]
        var largest = UInt64.max
        var smallest = Int.min
        var shapes = [Shape.point, .line(length: -3), .pair(7, [0.5])]
        var colours = ["a": Colour.red]
        var flagsByNumber = [4: true]
        var empty: [[String: UInt8]] = [[:]]
        var nested: JSON = ["rate": .number(1), "list": [.null, []]]
    }

    @Test func encodesAsFoundationDoes() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        #expect(try JSON(of: Sample()).description == String(decoding: try encoder.encode(Sample()), as: UTF8.self))
    }

    @Test func encodesOnlyTheWantedMembers() throws {
        let json = try JSON(of: Sample(), members: ["colours", "absent"])
        #expect(json.description == #"{"colours":{"a":"red"}}"#)
    }

    @Test func convertsTopologyArguments() {
        let arguments: TopologyArguments = [
            "x-max-length": .int(5), "x-match": .string("all"), "list": .list([.bool(true), .void]),
            "table": .table(["ratio": .double(bits: (0.25).bitPattern)]), "raw": .bytes(Bytes([0x61, 0xff])),
        ]
        #expect(
            JSON(arguments).description
                == #"{"list":[true,null],"raw":"a\#u{fffd}","table":{"ratio":0.25},"x-match":"all","x-max-length":5}"#)
    }

    @Test func convertsClientProperties() {
        let table: FieldTable = [
            "product": "pika", "capabilities": .table(["basic.nack": true]), "price": .decimal(scale: 2, value: 314),
            "small": .int8(-1), "product ": .void,
        ]
        #expect(
            JSON(table).description
                == #"{"capabilities":{"basic.nack":true},"price":3.14,"product":"pika","product ":null,"small":-1}"#)
    }

    @Test func duplicateFieldsKeepTheFirstValue() {
        let table = FieldTable([FieldTable.Field("a", 1), FieldTable.Field("a", 2)])
        #expect(JSON(table) == .object(["a": .integer(1)]))
    }

    @Test func convertsToAFieldTable() throws {
        let table = try decode(#"{"x-max-length":5,"b":[true,null,1.5],"t":{"s":"x"}}"#).fieldTable
        #expect(
            table == [
                "b": .array([true, .void, .double(1.5)]), "t": .table(["s": "x"]), "x-max-length": .int64(5),
            ])
        #expect(try decode("[1]").fieldTable == nil)
    }
}
