import ManagementClient
import ManagementFormat
import Testing

struct MessageSplitterTests {
    private static let first = #"{"payload":"}\"{😀\\","properties":{"headers":{"a":[{},{}]}}}"#
    private static let second = #"{"payload":""}"#

    private func split(_ bytes: [UInt8], by size: Int) throws -> [String] {
        var splitter = MessageSplitter(sizeLimit: 100)
        var records: [MessageRecord] = []
        for start in stride(from: 0, to: bytes.count, by: size) {
            records += try splitter.add(Array(bytes[start...].prefix(size)))
        }
        try splitter.finish()
        return records.map { "\($0.line) \(String(decoding: $0.text, as: UTF8.self))" }
    }

    @Test(arguments: [1, 3, 1_000]) func everyLayoutAndEncodingGivesTheSameMessages(size: Int) throws {
        let (first, second) = (Self.first, Self.second)
        let expected = ["1 \(first)", "3 \(second)"]
        let layouts = [
            "\(first)\n\n\(second)", "\u{FEFF}\(first)\r\n \r\n\(second)\r\n", "[\(first),\r\r\t\(second)]\n",
        ]
        for text in layouts {
            let pairs: [[UInt8]] = ("\u{FEFF}" + text).utf16.map { [UInt8($0 >> 8), UInt8(truncatingIfNeeded: $0)] }
            let encodings: [[UInt8]] = [Array(text.utf8), pairs.flatMap { $0 }, pairs.flatMap { [$0[1], $0[0]] }]
            for bytes in encodings { #expect(try split(bytes, by: size) == expected) }
        }
    }

    @Test(arguments: [
        "{}\n{\"a\":1", "{}\n{\"a\":1\n{}}", "{}\n{\"a\n\":1}", "{}\nid,body", "[{},\n{}", "{}\n]", "{}\n\0{",
        "{}\n{\(String(repeating: " ", count: 99))}",
    ])
    func anErrorNamesItsLine(text: String) {
        let failure = #expect(throws: MessageFileFailure.self) { try split(Array(text.utf8), by: 5) }
        #expect(failure?.description.hasPrefix("line 2: ") == true)
    }
}

struct MessageTextTests {
    private let listing = MessageText(clock: LocalClock(now: 0, zone: "UTC"))

    @Test func controlCharactersAreNeverPrinted() {
        let text = "a\u{1B}[2J\u{9B}\u{7F}\r\nMessage 9"
        let value = JSON.string(text)
        let death: JSON = ["queue": value, "time": .integer(.max)]
        let message: JSON = [
            "id": "7", "routing_key": value, "payload": value,
            "properties": ["type": value, "headers": [text: value, "x-death": [death]]],
        ]
        for output in [listing.table([message]), listing.details(message), message.description] {
            let controls = output.unicodeScalars.filter { $0 != "\n" && $0.properties.generalCategory == .control }
            #expect(controls.isEmpty)
            #expect(!output.split(separator: "\n").contains("Message 9"))
        }
        #expect(JSON(text: message.description) == message)
    }

    @Test func aRowIsShortAndHasOnlyTheColumnsInUse() {
        let long = JSON.string(String(repeating: "x", count: 200))
        let table = listing.table([
            ["id": "1", "routing_key": "", "payload": long, "payload_bytes": .integer(900)],
            ["id": "2", "payload": "/w==", "payload_encoding": "base64", "payload_bytes": .integer(1)],
        ])
        #expect(table == "id  bytes  body\n1   900    \(String(repeating: "x", count: 47))…\n2   1      (binary)")
    }

    @Test func originsAreSummedAcrossResponses() throws {
        func group(_ queue: JSON, _ count: Int64) -> JSON {
            ["queue": queue, "reason": "expired", "messages": .integer(count), "exists": true]
        }
        var summary = OriginSummary()
        try summary.add([group("a", 3), group("b", 2)])
        try summary.add([group("b", 2)])
        #expect(summary.origins == [group("b", 4), group("a", 3)])
        #expect(throws: ManagementFailure.self) { try summary.add([["queue": "a", "reason": "expired"]]) }
    }
}
