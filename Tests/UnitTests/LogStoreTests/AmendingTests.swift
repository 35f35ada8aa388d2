import LogStore
import Primitives
import Testing

/// Appending records to the log of a stopped node.
@Suite struct AmendingTests {
    private func amend(_ disk: MemoryDisk, _ records: (RecoveredDirectory) -> [LogRecord]) throws(LogStoreFailure) {
        var random = SeededRandom(seed: 3)
        try NodeLog.amend(disk: disk, randomness: &random, records)
    }

    @Test func appendedRecordsAreRecoveredAtNextStart() throws {
        var log = try LogFixture()
        try log.append([.groupCreated(group: GroupID(7), Bytes("p")), .entry(entry(1))])
        log.log.close()
        try amend(log.disk) { store in store.groups.map { .configuration(group: $0.group, Bytes("new")) } }
        let store = try LogFixture(disk: log.disk).store
        #expect(store.group(7)?.configuration == Bytes("new") && store.group(7)?.entries.count == 1)
        #expect(store.report.cleanStop && store.mayVote && store.incarnation == Incarnation(3))
    }

    @Test func amendingEmptyDirectoryFailsAndCreatesNothing() throws {
        let disk = MemoryDisk()
        #expect(throws: LogStoreFailure.identityMissing) { try amend(disk) { _ in [] } }
        #expect(try disk.list().isEmpty)
    }
}
