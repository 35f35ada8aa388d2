import Foundation
import ManagementFormat
import Testing

/// Lenient parsing of hand-written and pasted JSON documents.
@Suite struct JSONTextTests {
    private func parseError(_ content: some Sequence<UInt8>) -> String? {
        #expect(throws: JSONProblem.self) { try JSONText.value(in: Data(content)) }?.description
    }

    @Test(arguments: [
        "\u{FEFF}{\"a\":[1,\"ü\"]}", "{\r\n\t\"a\" : [ 1 , \"ü\" ]\r\n}\r\n", "{\"a\":[1,\"\\u00fc\",],}",
        "// ours\n# by hand\n{\"a\": /* one */ [1, \"ü\"] // two\n}\n# end", "```json\n{\"a\":[1,\"ü\"]}\n```\n",
        "```{\"a\":[1,\"ü\"]}```", "{code:json}\n{\"a\":[1,\"ü\"]}\n{code}", "{{{\n{\"a\":[1,\"ü\"]}\n}}}",
        "{\u{A0}\"a\":\u{A0}[1,\"ü\"]}", "{\"a\":[1,\"ü\"],\"a\":[1,\"ü\"]}",
    ])
    func acceptsCommentsTrailingCommasCodeFencesAndUTF16(text: String) throws {
        let value: JSON = ["a": .array([.integer(1), "ü"])]
        #expect(try JSONText.value(in: Data(text.utf8)) == value)
        for encoding in [String.Encoding.utf16, .utf16LittleEndian, .utf16BigEndian] {
            #expect(try JSONText.value(in: #require(text.data(using: encoding))) == value)
        }
    }

    /// A headers exchange distinguishes integers from floating-point numbers.
    @Test func preservesIntegerAndFloatingPointTypes() throws {
        let value = try JSONText.value(in: Data("[2,2.0,2e0]".utf8))
        #expect(value == .array([.integer(2), .number(2), .number(2)]) && "\(value)" == "[2,2.0,2.0]")
        #expect(value.array?.map(\.integer) == [2, 2, 2])
    }

    @Test func readsAllValues() throws {
        let text = #"[true,null,-7,1.5,9223372036854775808,"\"\\\/\b\f\n\r\t\u0000\ud83d\ude00",{},[]]"#
        #expect(
            try JSONText.value(in: Data(text.utf8))
                == .array([
                    true, .null, .integer(-7), .number(1.5), .number(9_223_372_036_854_775_808),
                    "\"\\/\u{8}\u{C}\n\r\t\0😀", [:], [],
                ]))
    }

    @Test(arguments: [
        ("", "line 1, column 1: the document is empty"),
        ("{\n\"a\": NaN}", "line 2, column 6: 'NaN' is not a JSON value"),
        ("{\"a\": -Infinity}", "line 1, column 7: '-' is not a JSON number"),
        ("{\"a\": 007}", "line 1, column 7: '007' is not a JSON number"),
        ("{\r\n\"ü\": 1\r\n\"b\": 2}", "line 3, column 1: unexpected '\"': expected a comma or '}'"),
        ("{\r\"a\" 1}", "line 2, column 5: unexpected '1': expected a colon after 'a'"),
        (
            "{'a': 1}", "line 1, column 2: unexpected ''': expected a field name in double quotes"
        ),
        (
            "\u{FEFF}{“a”: 1}",
            "line 1, column 2: unexpected '“': expected a field name in double quotes"
        ),
        ("{\"a\": [1, 2", "line 1, column 12: unexpected end of the document: expected a comma or ']'"),
        ("{\"a\": \"b", "line 1, column 7: unterminated string"),
        ("{\"a\": \"b\\", "line 1, column 9: invalid escape sequence"),
        ("{\"a\": \"\\ud83d\"}", "line 1, column 8: invalid escape sequence"),
        (
            "{\"a\": \"b\nc\"}",
            "line 1, column 9: a line break or control character in a string must be escaped"
        ),
        ("{} {}", "line 1, column 4: unexpected '{': expected the end of the document"),
        ("{\"a\": 1,\n \"a\": 2}", "line 2, column 2: duplicate field 'a' with a different value"),
        ("{} /* a", "line 1, column 4: unterminated comment"),
        (
            String(repeating: "[", count: 100_000),
            "line 1, column 65: objects and lists are nested more than 64 levels deep"
        ),
    ])
    func syntaxErrorsReportLineAndColumn(text: String, reason: String) { #expect(parseError(text.utf8) == reason) }

    @Test func reportsInvalidEncodings() {
        #expect(
            parseError([0x7B, 0x0A] + Array("\"f".utf8) + [0xFC] + Array("r\": 1}".utf8))
                == "line 2, column 1: this string is not valid UTF-8; save the document as UTF-8")
        #expect(parseError([0xFF, 0xFE, 0x7B]) == "line 1, column 1: the document is neither UTF-8 nor UTF-16")
    }
}
