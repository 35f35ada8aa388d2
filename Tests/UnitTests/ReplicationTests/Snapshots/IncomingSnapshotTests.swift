import LogStore
import Primitives
import Replication
import Testing

@Suite struct IncomingSnapshotTests {
    /// A damaged entry is fetched separately, and may arrive before the part of the snapshot that contains it.
    @Test func earlyRepairedEntryDoesNotDisplaceEarlierEntries() {
        let name = SnapshotID(index: LogIndex(9), term: Term(2))
        let offer = SnapshotOffer(
            name: name, leaderTerm: Term(2), byteCount: 100, live: [LogIndex(3)...LogIndex(7)])
        var incoming = IncomingSnapshot(offer, after: LogIndex(2))
        let part = (3...7).map { LogIndex(UInt64($0)) }
        incoming.writing = (through: LogIndex(7), entries: Dictionary(uniqueKeysWithValues: part.map { ($0, Term(2)) }))
        func location(_ index: LogIndex, _ offset: UInt32) -> EntryLocation {
            EntryLocation(
                group: GroupID(1), index: index, term: Term(2), segment: 1, offset: offset, length: 10, checksum: 0)
        }
        let repaired = location(LogIndex(6), 1_000)
        let isWanted = incoming.append(repaired)
        #expect(isWanted)
        // The second copy of the repaired entry is rejected.
        let isTaken = part.map { incoming.append(location($0, 10 * UInt32($0.rawValue))) }
        #expect(isTaken == [true, true, true, false, true])
        #expect(incoming.received.map(\.index) == part)
        #expect(incoming.received[3] == repaired)
    }
}
