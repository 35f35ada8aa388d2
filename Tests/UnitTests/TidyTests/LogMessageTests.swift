import Foundation
import Testing

/// The log messages in the troubleshooting guide occur in the string literals of the sources.
@Suite struct LogMessageTests {
    @Test func theListedMessagesExist() throws {
        let page = try #require(Repository.this.text(of: "docs/troubleshooting.md"))
        let section = try #require(page.components(separatedBy: "\n## ").first { $0.hasPrefix("Log messages\n") })
        let messages = section.matches(of: #/\n\| `([^`]+ [^`]+)` \|/#).map { String($0.1) }
        #expect(messages.count > 20)
        let sources = try Repository.this.files(in: "Sources").map(\.text)
        #expect(missing(messages, in: sources) == [])
    }

    @Test func onlyStringLiteralsCount() {
        let source = #"""
            // Logs "disk full".
            let node = log("cannot connect " + "to \(peer) today", "first ", "second")
            log("""
                login \
                refused
                """)
            """#
        let absent = ["disk full", "let node", "first second", "cannot connect to … yesterday"]
        #expect(missing(absent + ["cannot connect to … today", "login refused"], in: [source]) == absent)
    }

    /// The parts between a message's ellipses may be in different literals, because some messages are assembled.
    private func missing(_ messages: [String], in sources: [String]) -> [String] {
        let text = Data(sources.flatMap(literals).joined(separator: "\n").utf8)
        return messages.filter { message in
            message.split(separator: "…").map { $0.trimmingCharacters(in: .whitespaces) }
                .contains { !$0.isEmpty && text.range(of: Data($0.utf8)) == nil }
        }
    }

    /// The string literals with their quotes. Those that continue after a `+` or a backslash are joined.
    private func literals(in source: String) -> [String] {
        let tokens = Tokens(source)
        var foundLiterals: [String] = []
        for index in tokens.all.indices {
            var literal = tokens[index]
            guard literal.hasSuffix("\"") || literal.hasSuffix("\"#") else { continue }
            if literal.hasPrefix("\"\"\"") { literal.replace(#/\\\n\s*/#, with: "") }
            if tokens[index - 1] == "+" && tokens[index - 2].hasSuffix("\"") {
                literal = String(foundLiterals.removeLast().dropLast() + literal.dropFirst())
            }
            foundLiterals.append(literal)
        }
        return foundLiterals
    }
}
