import Foundation
import ManagementFormat
import Testing

@Suite struct JSONTextTests {
    private func parseError(_ content: some Sequence<UInt8>) -> String? {
        #expect(throws: JSONProblem.self) { try JSONText.value(inBytes: content) }?.description
    }

    @Test(arguments: [
        "\u{FEFF}{\"a\":[1,\"ü\"]}", "{\r\n\t\"a\" : [ 1 , \"\\u00fc\" ]\r\n}\r\n", "{\"a\":[1,\"ü\"],\"a\":[1,\"ü\"]}",
    ])
    func acceptsUTF8AsEditorsSaveIt(text: String) throws {
        #expect(try JSONText.value(inBytes: text.utf8) == ["a": .array([.integer(1), "ü"])])
        for encoding in [String.Encoding.utf16, .utf16LittleEndian, .utf16BigEndian, .isoLatin1] {
            guard let bytes = text.replacing("\\u00fc", with: "ü").data(using: encoding) else { continue }
            #expect(parseError(bytes) == "line 1, column 1: the text is not UTF-8")
        }
    }

    @Test(arguments: [
        "[1,]", "// ours\n{}", "{} # end", "[/* one */ 1]", "```json\n{}\n```", "{code:json}{}{code}", "{\u{A0}}",
        "[TRUE]",
        "[+1]", "[.5]", "[1.e3]",
    ])
    func refusesWhatIsNotInRFC8259(text: String) { #expect(parseError(text.utf8) != nil) }

    /// A headers exchange distinguishes integers from floating-point numbers.
    @Test func preservesIntegerAndFloatingPointTypes() throws {
        let value = try JSONText.value(in: "[2,2.0,2e0]")
        #expect(value == .array([.integer(2), .number(2), .number(2)]) && "\(value)" == "[2,2.0,2.0]")
        #expect(value.array?.map(\.integer) == [2, 2, 2])
    }

    @Test func readsAllValues() throws {
        let text = #"[true,null,-7,1.5,9223372036854775808,"\"\\\/\b\f\n\r\t\u0000\ud83d\ude00",{},[]]"#
        #expect(
            try JSONText.value(in: text)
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
        ("{} /* a", "line 1, column 4: unexpected '/': expected the end of the document"),
        (
            String(repeating: "[", count: 100_000),
            "line 1, column 65: objects and lists are nested more than 64 levels deep"
        ),
    ])
    func syntaxErrorsReportLineAndColumn(text: String, reason: String) { #expect(parseError(text.utf8) == reason) }
}
