import Foundation
import ManagementClient
import ManagementFormat
import Testing

/// The output of `warren queue why`.
@Suite struct QueueFindingsTests {
    /// 2026-03-01 at noon in UTC.
    private let noon: Int64 = 1_772_366_400

    private func text(_ findings: [JSON], offset: Int = 0) -> String {
        QueueFindings(["findings": .array(findings)]).text(now: noon) { _ in offset }
    }

    private func finding(hoursAgo hours: Int64) -> JSON {
        ["sentence": "It is so", "since": .integer((noon - hours * 3_600 + 125) * 1_000)]
    }

    @Test func hasALineForEachFinding() {
        #expect(text([finding(hoursAgo: 1), ["sentence": "And so"]]) == "It is so since 11:02\nAnd so")
    }

    @Test func showsTheDateIfItIsNotTodayInLocalTime() {
        #expect(text([finding(hoursAgo: 13)]) == "It is so since 2026-02-28 23:02")
        #expect(text([finding(hoursAgo: 13)], offset: 19_800) == "It is so since 04:32")
        #expect(text([finding(hoursAgo: 1)], offset: 12 * 3_600) == "It is so since 2026-03-01 23:02")
    }

    /// Publishers choose the routing keys that a sentence quotes.
    @Test func printsNoControlCharacters() {
        #expect(text([["sentence": "Keys such as 'a\n\u{1b}[2J'"]]) == "Keys such as 'a  [2J'")
    }
}
