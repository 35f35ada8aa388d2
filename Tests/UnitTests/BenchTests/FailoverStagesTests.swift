import Bench
import FaultProbes
import Primitives
import Testing

@Suite struct FailoverStagesTests {
    private static let fault: UInt64 = 1_000_000

    /// The events that a surviving node reports, in milliseconds since the fault.
    private func node(
        _ name: String, leaderless: Int = 0, isComplete: Bool = true, _ events: (Int64, BrokerEvent.Kind)...
    ) -> NodeEvents {
        NodeEvents(
            node: name, lastSequence: UInt64(events.count), leaderless: leaderless, isComplete: isComplete,
            events: events.map {
                BrokerEvent(microseconds: UInt64(Int64(Self.fault) + $0.0 * 1_000), kind: $0.1)
            })
    }

    private func stages(_ survivors: NodeEvents...) -> FailoverStages {
        FailoverStages(survivors: survivors, leader: "a", queue: "q", fault: Self.fault)
    }

    @Test func stagesUseTheFirstDetectionAndTheCommittingLeader() {
        let result = stages(
            node(
                "b", (-500, .elected(queue: "q")), (4, .suspected(node: "a", reason: "link_reset")),
                (9, .campaigned(queue: "q")), (12, .elected(queue: "q")), (13, .committed(queue: "q")),
                (20, .elected(queue: "other")), (21, .committed(queue: "other")), (30, .allLed(queues: 2))),
            node(
                "c", (3, .suspected(node: "b", reason: "silence")),
                (6, .suspected(node: "a", reason: "link_reset")), (44, .allLed(queues: 3))))
        #expect(result.noticed == .milliseconds(4) && result.elected == .milliseconds(12))
        #expect(result.committed == .milliseconds(13))
        #expect(result.allLed == .milliseconds(44) && result.queues == 3)
        #expect(!result.isIncomplete)
        #expect(result.detection == .milliseconds(4) && result.election == .milliseconds(8))
        #expect(result.resumption == .milliseconds(1))
    }

    /// A stopping node transfers its leadership before any peer suspects it.
    @Test func handoverIsDetectedAtItsCampaign() {
        let result = stages(
            node("b", (2, .campaigned(queue: "q")), (4, .elected(queue: "q")), (5, .committed(queue: "q"))),
            node("c", (90, .suspected(node: "a", reason: "stopping"))))
        #expect(result.noticed == .milliseconds(2) && result.election == .milliseconds(2))
    }

    /// A leader that committed nothing never served clients.
    @Test func theLastElectionBeforeTheFirstCommitCounts() {
        let result = stages(
            node("b", (5, .suspected(node: "a", reason: "silence")), (10, .elected(queue: "q"))),
            node(
                "c", (5, .suspected(node: "a", reason: "silence")), (30, .elected(queue: "q")),
                (32, .committed(queue: "q")), (90, .elected(queue: "q")), (91, .committed(queue: "q"))))
        #expect(result.elected == .milliseconds(30) && result.committed == .milliseconds(32))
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

    @Test func stagesAreUnknownWithoutEvents() {
        let silent = stages(node("b"), node("c"))
        #expect(silent == FailoverStages() && silent.election == nil)
        // One node still has a leaderless queue.
        let earlyStages = stages(
            node("b", (30, .allLed(queues: 2))), node("c", leaderless: 1, (31, .allLed(queues: 1))))
        #expect(earlyStages.allLed == nil && earlyStages.queues == 1 + 1)
        #expect(stages(node("b", isComplete: false), node("c")).isIncomplete)
    }
}
