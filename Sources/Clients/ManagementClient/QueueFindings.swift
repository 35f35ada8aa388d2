import Foundation
package import ManagementFormat

/// What `warren queue why` shows: why messages pile up in a queue or vanish from it.
package struct QueueFindings: Sendable {
    package let json: JSON

    package init(_ json: JSON) { self.json = json }

    package init(_ client: ManagementClient, queue path: [String]) async throws(ManagementFailure) {
        json = try await client.get(path + ["why"])
    }

    package var concernsDeadLetters: Bool {
        let causes = ["poison_message", "group_parked", "dead_letters_wait"]
        return (json["findings"]?.array ?? []).contains { causes.contains($0["cause"]?.text ?? "") }
    }

    /// One line for each finding, the most serious first, with times in the local time zone.
    package var text: String {
        text(now: Int64(Date().timeIntervalSince1970)) {
            TimeZone.current.secondsFromGMT(for: Date(timeIntervalSince1970: Double($0)))
        }
    }

    /// - Parameters:
    ///   - now: seconds since 1970.
    ///   - offset: returns the local time zone's offset from UTC at a given time, in seconds.
    package func text(now: Int64, offset: (Int64) -> Int) -> String {
        func localTime(_ seconds: Int64) -> (day: Substring, minute: Substring) {
            let localDate = Date(timeIntervalSince1970: Double(seconds) + Double(offset(seconds)))
            // 2026-03-01T14:02:07Z
            let text = localDate.formatted(Date.ISO8601FormatStyle())
            return (text.prefix(10), text.dropFirst(11).prefix(5))
        }
        let today = localTime(now).day
        let findings = json["findings"]?.array ?? []
        return (findings.isEmpty ? [json] : findings).map { (finding: JSON) -> String in
            let sentence = (finding["sentence"]?.text ?? "").printable
            guard let since = finding["since"]?.integer else { return sentence }
            let (day, minute) = localTime(since / 1_000)
            return day == today ? "\(sentence) since \(minute)" : "\(sentence) since \(day) \(minute)"
        }.joined(separator: "\n")
    }
}
