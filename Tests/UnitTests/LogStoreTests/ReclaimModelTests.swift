import LogStore
import Primitives
import TestSeeds
import Testing

/// Interleaves a random workload with reclamation, on a disk that fails at a random operation and then loses power.
/// Completed submissions must be recovered intact, and dead records must not fill the disk.
@Suite struct ReclaimModelTests {
    private struct Run {
        var random: SeededRandom
        let disk = MemoryDisk()
        /// The state that the last start recovered, then the state after each later submission.
        var states: [[UInt64: GroupModel]] = [[:]]
        var completed = 0
        var nextGroup: UInt64 = 1
        /// The number of segments retired across all restarts.
        var retired = 0

        init(seed: UInt64) { random = SeededRandom(seed: seed) }

        mutating func records(_ model: inout LogModel) -> [LogRecord] {
            var records: [LogRecord] = []
            for _ in 0..<1 + random.next(below: 3) {
                let ids = model.groups.keys.sorted()
                guard !ids.isEmpty, !(ids.count < 4 && random.oneIn(6)) else {
                    records += model.create()
                    continue
                }
                let id = ids[Int(random.next(below: UInt64(ids.count)))]
                records += change(id, &model)
            }
            return records
        }

        private mutating func change(_ id: UInt64, _ model: inout LogModel) -> [LogRecord] {
            if model.incoming[id] != nil && random.oneIn(2) {
                // During a snapshot transfer, a group writes no other records except term changes.
                guard random.oneIn(2) else { return model.vote(id, for: nil) }
                let bytes = [UInt8](repeating: 3, count: Int(random.next(below: 2_000)))
                let isKept = random.oneIn(2)
                return model.finishInstall(id, bytes: bytes) { $0.isMultiple(of: 2) == isKept }
            }
            let abortRecords = model.abortInstall(id)
            return abortRecords + ordinaryChange(id, &model)
        }

        private mutating func ordinaryChange(_ id: UInt64, _ model: inout LogModel) -> [LogRecord] {
            guard let group = model.groups[id] else { return [] }
            switch random.next(below: 20) {
            case 0: return model.vote(id, for: random.oneIn(2) ? nil : UInt16(1 + random.next(below: 3)))
            case 1: return model.configure(id, "configuration \(random.next(below: 1_000))")
            case 2 where group.last > group.base:
                return model.truncate(id, after: group.base + random.next(below: group.last - group.base + 1))
            case 3, 4, 5:
                guard group.last > group.base else { return [] }
                let index = group.base + 1 + random.next(below: group.last - group.base)
                let bytes = (0..<random.next(below: 3_000)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
                let sparse = 1 + random.next(below: 4)
                let keep = Set(group.entries.keys.sorted().filter { _ in random.oneIn(sparse) })
                return model.snapshot(
                    id, at: index, bytes: bytes, chunk: 200 + Int(random.next(below: 2_000)), keeping: keep.contains)
            case 6 where random.oneIn(4): return model.remove(id)
            case 7 where group.last > 0:
                return model.beginInstall(
                    id, sizes: (0..<random.next(below: 6)).map { _ in Int(random.next(below: 1_000)) })
            default: return model.append(id, size: Int(random.next(below: 1_500)))
            }
        }

        /// Opens the log, runs the workload until it ends or the disk fails, and then simulates a power failure.
        mutating func runUntilCrash(steps: Int) throws {
            let stoppingDisk = StoppingDisk(disk, stopAfter: Int(20 + random.next(below: 400)))
            do {
                var fixture = try ModeledLog(disk: stoppingDisk, nextGroup: nextGroup, seed: random.next())
                try check(fixture.store)
                states = [fixture.model.groups]
                completed = 0
                defer { nextGroup = fixture.model.nextGroup }
                do {
                    try runWorkload(&fixture, steps: steps)
                } catch is LogStoreFailure {
                } catch is DiskFailure {}
                completed = Int(fixture.completed)
            } catch is LogStoreFailure {}
            disk.crash(&random)
        }

        /// Discards interrupted snapshot transfers, as a replica does when the leader abandons one.
        private mutating func abortTransfers<D: Disk>(_ fixture: inout ModeledLog<D>) {
            fixture.stage { model in model.groups.keys.sorted().flatMap { model.abortInstall($0, always: true) } }
            states.append(fixture.model.groups)
        }

        private mutating func runWorkload(_ fixture: inout ModeledLog<StoppingDisk>, steps: Int) throws {
            abortTransfers(&fixture)
            for _ in 0..<steps {
                if random.oneIn(3) { try fixture.log.prepareSegments() }
                for _ in 0..<1 + random.next(below: 3) {
                    var generator = self
                    fixture.stage { generator.records(&$0) }
                    random = generator.random
                    states.append(fixture.model.groups)
                }
                // Reclaim while some submissions are not yet durable.
                for _ in 0..<random.next(below: 4) { try step(&fixture) }
                if !random.oneIn(4) { try fixture.flush() }
                for _ in 0..<random.next(below: 12) {
                    if try step(&fixture) == .waiting { try fixture.flush() }
                }
                if random.oneIn(5) { fixture.log.stageSyncMarker() }
                if random.oneIn(20) {
                    try fixture.flush()
                    try fixture.verifyEntries()
                }
            }
        }

        @discardableResult
        private mutating func step(_ fixture: inout ModeledLog<StoppingDisk>) throws -> ReclaimProgress {
            let progress = try fixture.reclaimStep()
            if case .retired = progress { retired += 1 }
            return progress
        }

        func check(_ store: RecoveredDirectory) throws {
            let recoveredGroups = Dictionary(
                uniqueKeysWithValues: store.groups.map { ($0.group.rawValue, GroupModel($0)) })
            let position = states.lastIndex(of: recoveredGroups)
            #expect(position ?? -1 >= completed, "found \(String(describing: position)), completed \(completed)")
            #expect(store.mayVote && store.report.damagedRecords == 0 && store.report.lostFrames == 0)
            #expect(store.groups.allSatisfy { $0.mayVote && $0.mayLead && $0.missing.isEmpty })
        }

        /// Opens the log once more without faults and checks its contents and disk usage.
        mutating func end() throws {
            var fixture = try ModeledLog(disk: disk, nextGroup: nextGroup, seed: random.next())
            try check(fixture.store)
            try fixture.verifyEntries()
            abortTransfers(&fixture)
            for _ in 0..<30 {
                try fixture.log.prepareSegments()
                var generator = self
                try fixture.write { generator.records(&$0) }
                random = generator.random
            }
            abortTransfers(&fixture)
            try fixture.flush()
            retired += try fixture.reclaim().count
            try fixture.verifyEntries()
            let segment = ModeledLog<MemoryDisk>.small.segmentSize
            let limit = 3 * (fixture.model.liveBytes + 2 * segment)
            let usedBytes = try disk.segmentBytes()
            #expect(
                usedBytes < limit,
                """
                \(usedBytes) used, \(fixture.model.liveBytes) live, \(fixture.log.readySegmentCount) ready; \
                \(fixture.log.segmentUsages.map { ($0.segment, $0.size, $0.liveBytes, $0.liveRecords) })
                """)
            // A restart must recover the same state.
            let reopenedLog = try ModeledLog(disk: disk, nextGroup: 1, seed: random.next())
            #expect(
                reopenedLog.model.groups == fixture.model.groups
                    && reopenedLog.model.locations == fixture.model.locations)
            try reopenedLog.verifyEntries()
            // No dead record is counted as live. Recovery may count more: obsolete truncations and removals.
            for (account, recoveredGroups) in zip(fixture.log.segmentUsages, reopenedLog.log.segmentUsages) {
                #expect(account.segment == recoveredGroups.segment && account.size <= recoveredGroups.size)
                #expect(
                    account.liveRecords <= recoveredGroups.liveRecords
                        && account.liveRecordBytes <= recoveredGroups.liveRecordBytes)
            }
        }
    }

    @Test(arguments: TestSeeds.sample(0..<20))
    func liveRecordsSurviveReclamationAndCrashes(block: UInt64) throws {
        var retired = 0
        for seed in 50 * block..<50 * (block + 1) {
            var run = Run(seed: seed)
            for _ in 0..<4 { try run.runUntilCrash(steps: 40) }
            try run.end()
            retired += run.retired
        }
        #expect(retired > 100)
    }
}
