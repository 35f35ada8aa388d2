import Primitives
import Raft
import Testing

/// How a leader treats the acknowledgements of a restarted follower and of a removed replica.
@Suite struct RestartTests {
    private static let follower = NodeID(2)

    private static func reply(_ index: UInt64, isAccepted: Bool = true, hint: UInt64? = nil) -> RaftMessage {
        .appendReply(
            AppendReply(
                term: Term(1), isAccepted: isAccepted, index: LogIndex(index), hintIndex: LogIndex(hint ?? index),
                hintTerm: isAccepted ? .zero : Term(hint ?? index > 0 ? 1 : 0)))
    }

    /// Leads in term 1 with five entries, which the follower has acknowledged; the third voter is silent.
    private static func leader() -> RaftCore {
        var core = RaftCore(
            id: NodeID(1), group: GroupID(0), configuration: RaftConfiguration(voters: [1, 2, 3].map { NodeID($0) }),
            restored: RestoredLog())
        var ready = RaftReady()
        core.campaign(into: &ready)
        core.receive(.preVoteReply(VoteReply(term: Term(1), isGranted: true)), from: follower, into: &ready)
        core.durable(hardState: HardState(term: Term(1), vote: NodeID(1)), into: &ready)
        core.receive(.voteReply(VoteReply(term: Term(1), isGranted: true)), from: follower, into: &ready)
        _ = core.propose(count: 4, into: &ready)
        core.receive(reply(5), from: follower, into: &ready)
        return core
    }

    @Test func intactFollowerCountsAgainAfterOneRoundTrip() {
        var core = RestartTests.leader()
        var ready = RaftReady()
        core.peerRestarted(RestartTests.follower)
        #expect(core.progress(of: RestartTests.follower)?.commitMatch == .zero)
        core.retransmit(RestartTests.follower, into: &ready)
        #expect(ready.appends.map(\.append.prevIndex) == [LogIndex(5)])
        core.receive(RestartTests.reply(5), from: RestartTests.follower, into: &ready)
        #expect(core.progress(of: RestartTests.follower)?.commitMatch == LogIndex(5) && ready.violations.isEmpty)
    }

    /// The follower's earlier acknowledgements no longer count towards a commit, and the leader resumes from the
    /// follower's shorter log instead of probing forever.
    @Test func rolledBackFollowerIsDetected() {
        var core = RestartTests.leader()
        var ready = RaftReady()
        core.peerRestarted(RestartTests.follower)
        core.durable(term: Term(1), through: LogIndex(5), into: &ready)
        #expect(core.commit == .zero, "committed by what nobody has any more")
        core.retransmit(RestartTests.follower, into: &ready)
        ready.removeAll()
        core.receive(RestartTests.reply(5, isAccepted: false, hint: 2), from: RestartTests.follower, into: &ready)
        #expect(ready.violations == [.forgotAcknowledged(node: RestartTests.follower, index: LogIndex(5))])
        #expect(ready.appends.map(\.append.prevIndex) == [LogIndex(2)])
    }

    /// A replica that is not in the latest configuration marks its replies as uncounted, even if the leader mistakes it
    /// for a newer replica on the same node.
    @Test func removedReplicaRepliesWithoutVotingRight() {
        var core = RaftCore(
            id: NodeID(3), group: GroupID(0), configuration: RaftConfiguration(voters: [1, 2, 3].map { NodeID($0) }),
            restored: RestoredLog())
        var ready = RaftReady()
        func append(_ previous: UInt64, commit: UInt64, _ voters: [UInt16]?) -> [AppendReply] {
            ready.removeAll()
            var append = Append(
                term: Term(1), prevIndex: LogIndex(previous), prevTerm: Term(previous > 0 ? 1 : 0),
                commit: LogIndex(commit), rank: 0, readContext: 1)
            append.count = 1
            append.entriesTerm = Term(1)
            let indexedConfiguration = voters.map {
                IndexedConfiguration(
                    index: LogIndex(previous + 1), configuration: RaftConfiguration(voters: $0.map { NodeID($0) }))
            }
            core.receive(
                .append(append), from: NodeID(1), configurations: indexedConfiguration.map { [$0] } ?? [], into: &ready)
            return (ready.sendNow + ready.sendAfterDurable).compactMap {
                if case .appendReply(let reply) = $0.message { reply } else { nil }
            }
        }
        #expect(append(0, commit: 0, nil).last?.mayVote == true)
        #expect(append(1, commit: 1, [1, 2]).last?.mayVote == false)
        #expect(append(2, commit: 2, nil).last?.mayVote == false)
    }
}
