import Bench
import FaultProbes
import ManagementFormat
import Primitives
import Testing

@Suite struct FailoverStagesTests {
    /// The stages of a failover that began 1 ms before the fault, and whose parts took the given milliseconds.
    private func stages(_ parts: KeyValuePairs<String, Int>) throws -> FailoverStages {
        let timeline = FailoverTimeline(
            term: 2, oldLeader: "a", newLeader: "b", reason: "silence", began: 999_000, clockUncertainty: 0,
            stages: parts.map { .init($0, microseconds: $1 * 1_000) }, lanes: [])
        var stages = FailoverStages()
        let found = TrialTimeline(among: [(timeline, ["old_leader": "a"])], leader: "a", fault: 1_000_000)
        stages.add(try #require(found))
        return stages
    }

    @Test func stagesAreThoseOfTheNodesCountedFromTheFault() throws {
        let result = try stages(["detection": 5, "pre_vote": 3, "vote": 5, "commit": 1, "confirm": 7])
        #expect([result.noticed, result.elected, result.committed] == [4, 12, 13].map(Interval.milliseconds))
        #expect(result.election == .milliseconds(8) && result.resumption == .milliseconds(1))
    }

    /// A stopping node transfers its leadership before any peer suspects it.
    @Test func aHandoverHasNoDetection() throws {
        let result = try stages(["vote": 3, "commit": 1])
        #expect(result.noticed == .zero && result.election == .milliseconds(2))
    }

    /// A leader with a stalled disk serves on for a while, so the outage is shorter than the time until detection.
    @Test(
        arguments: [
            (0, 40, [3, 15, 22]), (2, 38, [1, 15, 22]), (10, 30, [0, 8, 22]), (0, 10, [3, 7, 0]), (20, 5, [0, 0, 5]),
        ] as [(UInt64, UInt64, [UInt64])])
    func theStagesAddUpToTheOutage(began: UInt64, length: UInt64, expected: [UInt64]) {
        let stages = OutageStages(
            began: .milliseconds(began), length: .milliseconds(length), noticed: .milliseconds(3),
            elected: .milliseconds(18))
        #expect([stages.detection, stages.election, stages.recovery] == expected.map(Interval.milliseconds))
    }
}
