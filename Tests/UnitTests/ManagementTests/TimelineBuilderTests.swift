import Management
import ManagementFormat
import NodeTypes
import PeerLink
import Primitives
import Replication
import Testing

@Suite struct TimelineBuilderTests {
    private let group = GroupID(7)
    private let old = NodeID(1)

    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    private func history(_ node: Int, since: UInt64 = 0, _ steps: [(UInt64, ElectionStep)]) -> ElectionHistory {
        var journal = ElectionJournal()
        for (time, step) in steps { journal.note(step, of: group, at: at(time)) }
        return ElectionHistory(
            node: "n\(node)", since: at(since), journal.records(of: group, within: nil, now: .zero, limit: 500),
            time: { Int($0.nanoseconds / 1_000) }, name: { "n\($0.rawValue)" })
    }

    private func suspicion(at time: UInt64, lastAppend: UInt64) -> [(UInt64, ElectionStep)] {
        let silence = Interval.milliseconds(220)
        return [
            (time, .suspected(old, .silence(silence), silence: silence)),
            (time, .leaderLost(old, lastAppend: at(lastAppend))),
        ]
    }

    private func election(at time: UInt64) -> [(UInt64, ElectionStep)] {
        let term = Term(2)
        return [
            (time, .preVoteRequested(term)), (time + 1, .voteRequested(term)), (time + 3, .elected(term)),
            (time + 6, .firstCommit(term)),
        ]
    }

    private func timeline(_ histories: ElectionHistory...) throws -> FailoverTimeline {
        let timelines = TimelineBuilder(members: ["n1", "n2", "n3"], histories: histories).timelines
        #expect(timelines.count == 1)
        return try #require(timelines.first)
    }

    private func stages(_ timeline: FailoverTimeline) -> String {
        timeline.stages.map { "\($0.name) \($0.microseconds / 1_000)" }.joined(separator: ", ")
    }

    @Test func detectionStartsAtTheLastHeartbeatSeenByAnyNode() throws {
        let winner = history(
            2, suspicion(at: 5_220, lastAppend: 5_010) + election(at: 5_220) + [(5_230, .firstConfirm(Term(2)))])
        let builtTimeline = try timeline(winner, history(3, suspicion(at: 5_221, lastAppend: 5_030)))
        #expect(stages(builtTimeline) == "detection 190, pre_vote 1, vote 2, commit 3, confirm 4")
        #expect(builtTimeline.total_microseconds == 200_000 && builtTimeline.reason == "silence")
        #expect(builtTimeline.lanes.map(\.recorded) == [false, true, true])
        #expect(builtTimeline.lanes[0].events.map(\.kind) == [.lastHeartbeat])
    }

    @Test func aHeartbeatThatWasReadLateDoesNotShortenTheDetection() throws {
        let winner = history(2, suspicion(at: 5_220, lastAppend: 4_980) + election(at: 5_220))
        #expect(try timeline(winner).began_microseconds == 4_980_000)
    }

    @Test func aSuspicionThatFollowsTheLossOfTheLeaderIsItsCause() throws {
        let loss: [(UInt64, ElectionStep)] = [(5_219, .leaderLost(old, lastAppend: at(5_010)))]
        let winner = history(2, loss + suspicion(at: 5_220, lastAppend: 0).prefix(1) + election(at: 5_220))
        #expect(try timeline(winner).reason == "silence" && timeline(winner).began_microseconds == 5_010_000)
    }

    @Test func anIdleQueueHasNoConfirmStage() throws {
        let winner = history(
            2, suspicion(at: 5_220, lastAppend: 10) + election(at: 5_220) + [(9_000, .firstConfirm(Term(2)))])
        #expect(stages(try timeline(winner)) == "detection 220, pre_vote 1, vote 2, commit 3")
    }

    @Test func aHandoverHasNoDetectionEvenIfAFollowerIsCutOff() throws {
        let winner = history(2, [(5_001, .leaderLost(old, lastAppend: at(10)))] + election(at: 5_000).dropFirst())
        let builtTimeline = try timeline(winner, history(3, suspicion(at: 4_500, lastAppend: 10)))
        #expect(stages(builtTimeline) == "vote 2, commit 3" && builtTimeline.reason == "handover")
    }

    @Test func timelineUsesASurvivorsJournalIfTheWinnerRestarted() throws {
        let campaigns = (6_000..<8_000).map { (UInt64($0), ElectionStep.preVoteRequested(Term(2))) }
        let survivor = history(3, suspicion(at: 5_220, lastAppend: 10) + campaigns)
        let builtTimeline = try timeline(
            history(1, since: 20_000, []), history(2, since: 8_900, election(at: 9_000)), survivor)
        #expect(builtTimeline.old_leader == "n1" && builtTimeline.total_microseconds == 4_006_000)
        #expect(builtTimeline.lanes.map(\.recorded) == [false, true, true])
    }

    @Test func firstElectionIsNotAFailover() {
        #expect(TimelineBuilder(members: ["n2"], histories: [history(2, election(at: 10))]).timelines.isEmpty)
    }

    @Test func clockOffsetIsCorrectedAndItsUncertaintyReported() throws {
        var offset = ClockOffset(asked: 0, reading: 60_000_300, answered: 2_000)
        offset.narrow(to: ClockOffset(asked: 3_000, reading: 60_003_900, answered: 4_200))
        var historyWithClockAhead = history(3, suspicion(at: 65_221, lastAppend: 65_030))
        historyWithClockAhead.correct(by: offset)
        let builtTimeline = try timeline(
            history(2, suspicion(at: 5_220, lastAppend: 10) + election(at: 5_220)), historyWithClockAhead)
        #expect(builtTimeline.began_microseconds == 5_030_000 && builtTimeline.clock_uncertainty_microseconds == 300)
    }

    @Test func theJournalIsBounded() {
        var journal = ElectionJournal()
        for term in 0...UInt64(ElectionJournal.capacity) { journal.note(.elected(Term(term)), of: group, at: at(term)) }
        #expect(journal.completeSince == at(1))
        #expect(journal.records(of: group, within: nil, now: .zero, limit: .max).count == ElectionJournal.capacity)
    }
}
