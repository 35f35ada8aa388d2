import Foundation
import Topology

/// Reads and writes times as an operator gives them on the command line. Times are milliseconds since 1970.
package struct LocalClock: Sendable {
    /// The accepted forms, for help texts and errors.
    package static let examples = "14:00, 2026-03-01, '2026-03-01 14:00', 2026-03-01T13:00:00Z or an age such as 30m"
    /// A range whose end is an earlier time of day than its start crosses midnight, if it is at most this long.
    private static let longestOvernightRange: Int64 = 12 * 3_600_000

    package let now: Int64
    private var calendar = Calendar(identifier: .gregorian)

    /// - Parameter zone: the name of a time zone, such as `Europe/Berlin`; nil for this machine's.
    package init(now: Int64? = nil, zone: String? = nil) {
        self.now = now ?? LocalClock.milliseconds(Date())
        calendar.timeZone = zone.flatMap { TimeZone(identifier: $0) } ?? .current
    }

    /// Parses a time. Returns nil for text in none of the accepted forms, and for a time before 1970.
    ///
    /// A time of day means its most recent occurrence. If `start` is given, the time ends a range instead, and lies on
    /// the day of `start` or early on the next day.
    package func time(_ text: String, endingRangeFrom start: Int64? = nil) -> Int64? {
        if text == "now" { return now }
        if let age = LocalClock.duration(text) { return max(now - age, 0) }
        guard let clock = TimeOfDay(text[...]) else { return dateAndTime(text).flatMap { $0 < 0 ? nil : $0 } }
        func time(days: Int) -> Int64? { self.time(clock, days: days, after: start ?? now) }
        guard let sameDay = time(days: 0) else { return nil }
        guard let start else { return sameDay <= now ? sameDay : time(days: -1) }
        guard sameDay <= start, let next = time(days: 1), next - start <= LocalClock.longestOvernightRange else {
            return sameDay
        }
        return next
    }

    /// Parses a date with an optional time, or a time of day, which means its next occurrence.
    package func upcomingTime(_ text: String) -> Int64? {
        guard let clock = TimeOfDay(text[...]) else { return dateAndTime(text) }
        return time(clock, days: 0, after: now).flatMap { $0 > now ? $0 : time(clock, days: 1, after: now) }
    }

    /// Parses a duration such as `30m`, and returns the time that long from now.
    package func time(after duration: String) -> Int64? {
        LocalClock.duration(duration).flatMap { $0 < Int64.max - now ? now + $0 : nil }
    }

    private static func duration(_ text: String) -> Int64? {
        StreamAge.milliseconds(text.hasSuffix("d") ? text.dropLast() + "D" : text).map { Int64(clamping: $0) }
    }

    private func time(_ clock: TimeOfDay, days: Int, after start: Int64) -> Int64? {
        guard let day = calendar.date(byAdding: .day, value: days, to: LocalClock.date(start)) else { return nil }
        var parts = calendar.dateComponents([.year, .month, .day], from: day)
        (parts.hour, parts.minute, parts.second) = (clock.hour, clock.minute, clock.second)
        return calendar.date(from: parts).map { LocalClock.milliseconds($0) + Int64(clock.millisecond) }
    }

    /// `2026-03-01 14:00:00`, in the local time zone.
    package func text(_ time: some BinaryInteger) -> String { String(textWithZone(Int64(clamping: time)).prefix(19)) }

    /// `2026-03-01 14:00:00 +01:00`.
    package func textWithZone(_ time: Int64) -> String {
        let style = Date.ISO8601FormatStyle(
            dateTimeSeparator: .space, timeZoneSeparator: .colon, timeZone: calendar.timeZone)
        let text = LocalClock.date(time).formatted(style).replacing("Z", with: "+00:00")
        return "\(text.dropLast(6)) \(text.suffix(6))"
    }

    /// Parses `YYYY-MM-DD`, optionally followed by `T` or a space, a time of day, and `Z` or an offset from UTC.
    private func dateAndTime(_ text: String) -> Int64? {
        let pattern = /(\d{4}-\d\d-\d\d)(?:[T ]([\d:.]+) *(Z|[+-][01]\d(?::?[0-5]\d)?)?)?/
        let dayStyle = Date.ISO8601FormatStyle(timeZone: calendar.timeZone).year().month().day()
        // The parser turns 30 February into a day of March.
        guard let (_, dayText, clockText, zone) = text.wholeMatch(of: pattern)?.output,
            let day = try? dayStyle.parse(String(dayText)), day.formatted(dayStyle) == dayText,
            let clock = TimeOfDay(clockText ?? "00:00")
        else { return nil }
        guard let zone else { return time(clock, days: 0, after: LocalClock.milliseconds(day)) }
        let midnight = try? Date("\(dayText)T00:00:00\(zone)", strategy: .iso8601)
        let seconds = (clock.hour * 60 + clock.minute) * 60 + clock.second
        return midnight.map { LocalClock.milliseconds($0) + Int64(seconds * 1_000 + clock.millisecond) }
    }

    private static func date(_ time: Int64) -> Date { Date(timeIntervalSince1970: Double(time) / 1_000) }
    private static func milliseconds(_ date: Date) -> Int64 { Int64((date.timeIntervalSince1970 * 1_000).rounded()) }
}

/// `14:00`, `14:00:30` or `14:00:30.250`.
private struct TimeOfDay {
    let hour: Int
    let minute: Int
    let second: Int
    let millisecond: Int

    init?(_ text: Substring) {
        let pattern = /([0-9][0-9]?):([0-9][0-9]?)(?::([0-9][0-9]?)(?:\.([0-9]+))?)?/
        guard let (_, hours, minutes, seconds, fraction) = text.wholeMatch(of: pattern)?.output else { return nil }
        (hour, minute, second) = (Int(hours) ?? 0, Int(minutes) ?? 0, Int(seconds ?? "") ?? 0)
        millisecond = Int(((fraction ?? "") + "000").prefix(3)) ?? 0
        guard hour < 24, minute < 60, second < 60 else { return nil }
    }
}
