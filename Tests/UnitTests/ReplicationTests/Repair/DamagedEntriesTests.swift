import LogStore
import Primitives
import Replication
import Testing

@Suite struct DamagedEntriesTests {
    private func location(_ index: UInt64, term: UInt64) -> EntryLocation {
        EntryLocation(
            group: GroupID(5), index: LogIndex(index), term: Term(term), segment: 1, offset: 0, length: 10, checksum: 0)
    }

    @Test func fetchedEntryIsAcceptedOnceAndOnlyWithMatchingTerm() {
        var damaged = DamagedEntries()
        damaged.insert(LogIndex(3), Term(2))
        let fetchedEntries = [entry(4, term: 2), entry(3, term: 1), entry(3, term: 2), entry(3, term: 2)]
        let acceptResults = fetchedEntries.map { damaged.accept($0) }
        #expect(acceptResults == [false, false, true, false])
    }

    @Test func anEntryStaysDamagedUntilItsReplacementIsDurable() {
        var damaged = DamagedEntries()
        damaged.insert(LogIndex(3), nil)
        let isEarly = damaged.arrived(location(3, term: 6))
        let isTaken = damaged.accept(entry(3, term: 6))
        #expect(!isEarly && isTaken && !damaged.isEmpty)
        let arrived = [location(3, term: 5), location(3, term: 6)].map { damaged.arrived($0) }
        #expect(arrived == [false, true])
        #expect(damaged.isEmpty)
    }

    @Test func aTruncatedEntryIsNotAwaited() {
        var damaged = DamagedEntries()
        for index: UInt64 in [9, 2, 5] { damaged.insert(LogIndex(index), Term(1)) }
        #expect(damaged.first(2).map(\.index) == [LogIndex(2), LogIndex(5)])
        _ = damaged.accept(entry(9))
        damaged.forget { $0 >= LogIndex(5) }
        let hasArrived = damaged.arrived(location(9, term: 1))
        #expect(!hasArrived)
        #expect(damaged.first(9).map(\.index) == [LogIndex(2)])
    }
}
