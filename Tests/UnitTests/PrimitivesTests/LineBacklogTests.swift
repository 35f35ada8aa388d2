import Primitives
import Testing

@Suite struct LineBacklogTests {
    /// Returns the buffered lines and the number of lines that were dropped after them.
    private func take(_ backlog: inout LineBacklog) -> (String, Int) {
        let portion = backlog.take()
        return (String(decoding: portion.text, as: UTF8.self), portion.omitted)
    }

    @Test func linesKeepTheirOrder() {
        var backlog = LineBacklog(limit: 100)
        #expect(backlog.isEmpty)
        for line in ["a\n", "é\n", "c\n"] { backlog.append(line) }
        #expect(!backlog.isEmpty)
        #expect(take(&backlog) == ("a\né\nc\n", 0))
        #expect(backlog.isEmpty)
    }

    @Test func linesOverLimitAreDroppedAndCounted() {
        var backlog = LineBacklog(limit: 5)
        for line in ["one\n", "two\n", "3", "four\n"] { backlog.append(line) }
        #expect(take(&backlog) == ("one\n", 3))
        backlog.append("five\n")
        #expect(take(&backlog) == ("five\n", 0))
        backlog.append("longer than all\n")
        #expect(!backlog.isEmpty)
        #expect(take(&backlog) == ("", 1))
    }
}
