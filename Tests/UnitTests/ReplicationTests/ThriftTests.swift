import Primitives
import Raft
import Replication
import Testing

@Suite struct ThriftTests {
    private let start = Instant.zero + .seconds(1)
    private let configuration = ShardConfiguration()

    @Test func whatIsHeldCountsFromItsFirstEntry() {
        var thrift = ThriftyReplication()
        thrift.hold(bytes: 10, at: start)
        thrift.hold(bytes: 5, at: start + .milliseconds(1))
        #expect(thrift.heldSince == start && thrift.heldBytes == 15)
        thrift.release()
        #expect(thrift.heldSince == nil && thrift.heldBytes == 0)
    }

    @Test func eachSlowQuorumDoublesThePauseUpToItsLimitAndGivesAnotherTheTurn() {
        var thrift = ThriftyReplication()
        for (turn, pause) in zip(UInt64(1)..., [10, 20, 40, 80, 160, 320, 640, 1_000, 1_000] as [UInt64]) {
            thrift.quorumWasSlow(at: start, configuration)
            #expect(thrift.recipients(at: start + .milliseconds(pause - 1)) == .all)
            #expect(thrift.recipients(at: start + .milliseconds(pause)) == .quorum(turn: turn))
        }
        thrift.quorumWasQuick()
        thrift.quorumWasSlow(at: start, configuration)
        #expect(thrift.recipients(at: start + configuration.spareDelay) == .quorum(turn: 10))
    }
}
