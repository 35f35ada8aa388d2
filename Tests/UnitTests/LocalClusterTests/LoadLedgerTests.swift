import FaultProbes
import Primitives
import Testing

@Suite struct LoadLedgerTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    @Test func anOvertakenMessageIsLostAtOnceIfNoOtherConnectionCanHoldIt() {
        var ledger = LoadLedger()
        let (missing, concurrent) = (ledger.send(at: .zero), ledger.send(at: .zero))
        for number in [missing, concurrent] { ledger.confirm(number, at: .zero) }
        let before = ledger.totals(at: .zero)
        ledger.deliver(concurrent)
        #expect(ledger.totals(at: .zero).lost == 0 && !ledger.totals(at: .zero).accounts(for: before))
        #expect(!ledger.totals(at: .zero).account(isRunning: true).contains("0 lost"))
        ledger.deliver(ledger.send(at: .zero))
        let after = ledger.totals(at: .zero)
        #expect(
            after.lost == 1 && after.accounts(for: before) && !after.verdict(since: before, through: before).isClean)
    }

    @Test func afterADisconnectionAMessageIsLostOnceManyLaterOnesHaveArrived() {
        var ledger = LoadLedger()
        let missing = ledger.send(at: .zero)
        ledger.noteDisconnectedConsumer()
        ledger.confirm(missing, at: .zero)
        for _ in 0..<LoadLedger.lossDistance { _ = ledger.send(at: .zero) }
        for number in missing + 1...missing + LoadLedger.lossDistance {
            if number == missing + LoadLedger.lossDistance { #expect(ledger.totals(at: .zero).pending == 1) }
            ledger.deliver(number)
            ledger.confirm(number, at: .zero)
        }
        #expect(ledger.totals(at: .zero).lost == 1 && ledger.totals(at: .zero).pending == 0)
        ledger.deliver(missing)
        #expect(ledger.totals(at: .zero).lost == 0 && ledger.isSettled)
    }

    @Test func lostMessagesDoNotStopTheLoad() {
        var ledger = LoadLedger()
        while ledger.hasCapacity { ledger.confirm(ledger.send(at: .zero), at: .zero) }
        let count = ledger.totals(at: .zero).pending
        ledger.deliver(ledger.send(at: .zero))
        #expect(ledger.totals(at: .zero).lost == count && ledger.hasCapacity && ledger.totals(at: .zero).lost == count)
    }

    @Test func aResentMessageCountsOnce() {
        var ledger = LoadLedger()
        let number = ledger.send(at: .zero)
        for _ in 0..<2 {
            ledger.deliver(number)
            ledger.confirm(number, at: .zero)
        }
        let totals = ledger.totals(at: .zero)
        #expect([totals.confirmed, totals.delivered, totals.repeated] == [1, 1, 1])
    }

    @Test func checkpointPreservesInFlightMessages() {
        var first = LoadLedger()
        let (confirmed, delivered) = (first.send(at: .zero), first.send(at: .zero))
        first.confirm(confirmed, at: .zero)
        first.deliver(delivered)
        var ledger = LoadLedger(first.checkpoint, at: at(9_000))
        #expect(ledger.unconfirmed == [delivered] && ledger.totals(at: at(9_000)).pending == 1)
        ledger.deliver(confirmed)
        ledger.confirm(delivered, at: at(9_001))
        let totals = ledger.totals(at: at(9_001))
        #expect([totals.confirmed, totals.delivered, totals.repeated, totals.longestWait] == [2, 2, 0, 1_000])
        #expect(ledger.isSettled && ledger.send(at: at(9_001)) == 3)
    }

    @Test func waitCountsAsRecentWhileOngoingAndForTwoSecondsAfter() {
        var ledger = LoadLedger()
        let number = ledger.send(at: at(1_000))
        #expect(ledger.totals(at: at(1_200)).recentWait == 200_000)
        ledger.confirm(number, at: at(1_900))
        #expect(ledger.totals(at: at(3_900)).recentWait == 900_000)
        let later = ledger.totals(at: at(4_000))
        #expect(later.recentWait == 0 && later.longestWait == 900_000)
    }
}
