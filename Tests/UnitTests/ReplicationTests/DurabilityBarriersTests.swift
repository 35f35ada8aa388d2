import Primitives
import Raft
import Replication
import Testing

/// Each test alternates ticks with log completions. A message is identified by its term.
@Suite struct DurabilityBarriersTests {
    private func send(_ number: UInt64, in barriers: inout DurabilityBarriers) {
        barriers.add(.timeoutNow(Term(number)), to: NodeID(2), group: GroupID(number))
    }

    /// Ends a tick as the shard does. Returns the messages that can be sent at once, and the tick's ticket.
    private func tick(_ barriers: inout DurabilityBarriers, hasRecords: Bool) -> (now: [UInt64], ticket: UInt64) {
        let now = barriers.takeUnblocked(hasRecords: hasRecords).map(\.group.rawValue)
        return (now, barriers.close(hasRecords: hasRecords, now: .zero))
    }

    private func complete(_ ticket: UInt64, in barriers: inout DurabilityBarriers) -> [UInt64] {
        barriers.complete(through: ticket, now: .zero).messages.map(\.group.rawValue)
    }

    @Test func messagesAreSentAtOnceWithoutPendingRecords() {
        var barriers = DurabilityBarriers()
        send(1, in: &barriers)
        send(2, in: &barriers)
        let end = tick(&barriers, hasRecords: false)
        #expect(end.now == [1, 2] && end.ticket == 0)
        #expect(barriers.isAllDurable)
        #expect(tick(&barriers, hasRecords: false).now == [])
    }

    @Test func messagesWaitForTheRecordsOfTheirTick() {
        var barriers = DurabilityBarriers()
        send(1, in: &barriers)
        let end = tick(&barriers, hasRecords: true)
        #expect(end.now == [] && end.ticket == 1)
        #expect(!barriers.isAllDurable)
        #expect(complete(0, in: &barriers) == [])
        #expect(complete(1, in: &barriers) == [1])
        #expect(barriers.isAllDurable)
        #expect(complete(1, in: &barriers) == [])
    }

    /// A message depends on the records that are still being written, even if its own tick wrote none.
    @Test func messagesWithoutRecordsWaitForTheLastOpenTicket() {
        var barriers = DurabilityBarriers()
        send(1, in: &barriers)
        #expect(tick(&barriers, hasRecords: true).ticket == 1)
        send(2, in: &barriers)
        #expect(tick(&barriers, hasRecords: true).ticket == 2)
        send(3, in: &barriers)
        let end = tick(&barriers, hasRecords: false)
        #expect(end.now == [] && end.ticket == 0)
        #expect(complete(1, in: &barriers) == [1])
        #expect(complete(2, in: &barriers) == [2, 3])
    }

    @Test func completionCoversAllEarlierTickets() {
        var barriers = DurabilityBarriers()
        for number in UInt64(1)...4 {
            send(number, in: &barriers)
            #expect(tick(&barriers, hasRecords: true).ticket == number)
        }
        #expect(complete(3, in: &barriers) == [1, 2, 3])
        #expect(!barriers.isAllDurable)
        #expect(complete(4, in: &barriers) == [4])
    }

    @Test func noticesComeInOrderWithTheirTicket() {
        var barriers = DurabilityBarriers()
        barriers.add(.hardState(GroupID(1), HardState(term: Term(3), vote: NodeID(2))))
        barriers.add(.entries(GroupID(2), term: Term(4), through: LogIndex(9)))
        #expect(tick(&barriers, hasRecords: true).ticket == 1)
        barriers.add(.entries(GroupID(2), term: Term(4), through: LogIndex(10)))
        #expect(tick(&barriers, hasRecords: true).ticket == 2)
        let notices = barriers.complete(through: 1, now: .zero).notices
        #expect(notices.count == 2)
        guard case .hardState(GroupID(1), HardState(term: Term(3), vote: NodeID(2)))? = notices.first,
            case .entries(GroupID(2), term: Term(4), through: LogIndex(9))? = notices.last
        else {
            Issue.record("\(notices)")
            return
        }
        #expect(barriers.complete(through: 2, now: .zero).notices.count == 1)
    }

    @Test func entryBytesAreCountedUntilDurable() {
        var barriers = DurabilityBarriers()
        barriers.add(entryBytes: 100)
        #expect(tick(&barriers, hasRecords: true).ticket == 1)
        barriers.add(entryBytes: 20)
        barriers.add(entryBytes: 3)
        #expect(tick(&barriers, hasRecords: true).ticket == 2)
        #expect(barriers.entryBytes == 123)
        _ = barriers.complete(through: 1, now: .zero)
        #expect(barriers.entryBytes == 23)
        _ = barriers.complete(through: 2, now: .zero)
        #expect(barriers.entryBytes == 0)
    }

    @Test func messagesBeyondTheLimitAreDropped() {
        var barriers = DurabilityBarriers()
        #expect(tick(&barriers, hasRecords: true).ticket == 1)
        for number in 0..<UInt64(DurabilityBarriers.messageLimit) + 9 { send(number, in: &barriers) }
        #expect(tick(&barriers, hasRecords: false).ticket == 0)
        #expect(complete(1, in: &barriers).count == DurabilityBarriers.messageLimit)
        send(1, in: &barriers)
        #expect(tick(&barriers, hasRecords: false).now == [1])
    }

    /// With random ticks and completions, no message is sent early, lost, duplicated or reordered.
    @Test(arguments: UInt64(1)...20) func messagesAreNeverSentEarlyOrLost(_ seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var barriers = DurabilityBarriers()
        var sent: [UInt64] = []
        var next: UInt64 = 1
        var submitted: UInt64 = 0
        var durable: UInt64 = 0
        /// The ticket that each message depends on.
        var needs: [UInt64: UInt64] = [:]
        for _ in 0..<300 {
            let first = next
            for _ in 0..<random.next(below: 3) {
                send(next, in: &barriers)
                next += 1
            }
            let end = tick(&barriers, hasRecords: random.oneIn(2))
            if end.ticket > 0 {
                #expect(end.ticket == submitted + 1)
                submitted = end.ticket
            }
            for message in first..<next { needs[message] = submitted }
            #expect(end.now.isEmpty || durable == submitted)
            sent += end.now
            guard submitted > durable, random.oneIn(2) else { continue }
            durable += 1 + random.next(below: submitted - durable)
            let released = complete(durable, in: &barriers)
            #expect(released.allSatisfy { needs[$0, default: .max] <= durable })
            sent += released
        }
        sent += complete(submitted, in: &barriers)
        #expect(sent == Array(1..<next))
        #expect(barriers.isAllDurable)
    }

    @Test func forgettingGroupDropsItsMessagesAndNotices() {
        var barriers = DurabilityBarriers()
        for isClosed in [true, false] {
            for number: UInt64 in [1, 2] {
                send(number, in: &barriers)
                barriers.add(.entries(GroupID(number), term: Term(1), through: LogIndex(5)))
            }
            if isClosed { _ = tick(&barriers, hasRecords: true) }
        }
        barriers.forget(GroupID(1))
        let due = barriers.complete(through: tick(&barriers, hasRecords: true).ticket, now: .zero)
        #expect(due.messages.map(\.group.rawValue) == [2, 2])
        let notified: [GroupID?] = due.notices.map { if case .entries(let group, _, _) = $0 { group } else { nil } }
        #expect(notified == [GroupID(2), GroupID(2)])
    }
}
