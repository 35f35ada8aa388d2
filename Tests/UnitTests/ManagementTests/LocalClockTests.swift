import ManagementClient
import Testing

@Suite struct LocalClockTests {
    /// 2026-03-29 14:10:00 in Berlin, on the day on which summer time began at 02:00.
    private let clock = LocalClock(now: 1_774_786_200_000, zone: "Europe/Berlin")

    @Test(arguments: [
        ("14:00", "2026-03-29 14:00:00 +02:00"), ("9:05:30", "2026-03-29 09:05:30 +02:00"),
        ("14:30", "2026-03-28 14:30:00 +01:00"), ("2026-03-01", "2026-03-01 00:00:00 +01:00"),
        ("2026-03-01 14:00", "2026-03-01 14:00:00 +01:00"), ("2026-03-01T13:00:00.5Z", "2026-03-01 14:00:00 +01:00"),
        ("2026-03-01T08:00-05:00", "2026-03-01 14:00:00 +01:00"), ("30m", "2026-03-29 13:40:00 +02:00"),
        ("2026-03-29 14:00:00 +02:00", "2026-03-29 14:00:00 +02:00"), ("1d", "2026-03-28 13:10:00 +01:00"),
    ])
    func parsesAbsoluteAndRelativeTimes(text: String, meaning: String) {
        #expect(clock.time(text).map(clock.textWithZone) == meaning)
    }

    @Test(arguments: [
        "", "14", "24:00", "14:60", "14:", "-1:00", "14:00.5", "noon", "0m", "2026-02-30", "2026-3-1", "2026-03-01T",
        "2026-03-01T14:00+1", "2026-03-01T14:00+99:00", "1969-01-01",
    ])
    func refusesInvalidTimes(text: String) { #expect(clock.time(text) == nil) }

    @Test func pauseEndIsResolvedIntoTheFuture() {
        #expect(clock.upcomingTime("14:30").map(clock.text) == "2026-03-29 14:30:00")
        #expect(clock.upcomingTime("14:00").map(clock.text) == "2026-03-30 14:00:00")
        #expect(clock.time(after: "1d").map(clock.text) == "2026-03-30 14:10:00")
        #expect(clock.upcomingTime("30m") == nil)
        #expect(clock.time(after: "30") == nil)
    }

    @Test(arguments: [
        ("14:00", "14:30", "2026-03-29 14:30:00"), ("23:50", "00:05", "2026-03-29 00:05:00"),
        ("2026-03-01 14:00", "14:30", "2026-03-01 14:30:00"),
        // Swapped times must not become a range of almost a day.
        ("14:30", "14:00", "2026-03-28 14:00:00"),
    ])
    func rangeEndIsResolvedRelativeToItsStart(since: String, until: String, meaning: String) {
        #expect(clock.time(until, endingRangeFrom: clock.time(since)).map(clock.text) == meaning)
    }
}
