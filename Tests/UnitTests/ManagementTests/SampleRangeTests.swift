import Management
import ManagementFormat
import Testing

@Suite struct SampleRangeTests {
    private func times(_ age: String?, _ increment: String?, known: ClosedRange<Int> = 0...100_007) -> [Int]? {
        SampleRange(age: age, increment: increment)?.times(within: known)
    }

    @Test func samplesLieOnMultiplesOfTheIncrement() {
        #expect(times("20", "10") == [99_980, 99_990, 100_000])
        #expect(times("60", "5", known: 99_995...100_005) == [99_995, 100_000, 100_005])
        #expect(times("600", "600", known: 99_995...100_005) == [])
    }

    @Test func rangeEndRoundsUpForLengthsAndDownOtherwise() throws {
        let range = try #require(SampleRange(age: "1200", increment: "600"))
        #expect(range.times(endingAt: 6_001, roundsUp: true) == [5_400, 6_000, 6_600])
        #expect(range.times(endingAt: 6_000, roundsUp: true) == [4_800, 5_400, 6_000])
        #expect(range.times(endingAt: 6_599, roundsUp: false) == [4_800, 5_400, 6_000])
    }

    @Test func sampleCountIsCappedAt500() throws {
        let all = try #require(times("\(Int.max)", "1"))
        #expect(all.count == 500 && all[499] - all[0] > 86_000)
    }

    @Test(arguments: [nil, "", "0", "-5", "soon", "1e3"]) func invalidRangeYieldsNoSamples(_ text: String?) {
        #expect(times(text, "5") == nil && times("60", text) == nil)
    }

    @Test func detailsMatchRabbitMQsFormat() {
        let expected: JSON = [
            "rate": .number(4), "avg": .number(20), "avg_rate": .number(2.5),
            "samples": .array(
                [(20, 35), (15, 15), (10, 10)].map { ["sample": .integer($1), "timestamp": .integer($0 * 1_000)] }),
        ]
        #expect(JSON(samples: [(10, 10), (15, 15), (20, 35)], rate: nil) == expected)
    }
}
