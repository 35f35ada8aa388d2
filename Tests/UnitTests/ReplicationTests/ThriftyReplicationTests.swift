import Primitives
import Raft
import Replication
import Testing

@Suite struct ThriftyReplicationTests {
    private let start = Instant.zero + .seconds(1)
    private let configuration = ShardConfiguration()

    @Test func holdTimeStartsAtFirstHeldEntry() {
        var thrifty = ThriftyReplication()
        thrifty.hold(bytes: 10, at: start)
        thrifty.hold(bytes: 5, at: start + .milliseconds(1))
        #expect(thrifty.deferredSince == start && thrifty.heldBytes == 15)
        thrifty.release()
        #expect(thrifty.deferredSince == nil && thrifty.heldBytes == 0)
    }

    @Test func slowQuorumDoublesBackoffAndRotatesFollowers() {
        var thrifty = ThriftyReplication()
        for (turn, pause) in zip(UInt64(1)..., [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000] as [UInt64]) {
            thrifty.quorumWasSlow(at: start, configuration)
            #expect(thrifty.recipients(at: start + .milliseconds(pause - 1)) == .all)
            #expect(thrifty.recipients(at: start + .milliseconds(pause)) == .quorum(turn: turn))
        }
        thrifty.quorumWasQuick()
        thrifty.quorumWasSlow(at: start, configuration)
        #expect(thrifty.recipients(at: start + ShardConfiguration.deferredAppendDelay) == .quorum(turn: 10))
    }
}
