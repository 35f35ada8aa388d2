package import Primitives

/// The next action that log compaction needs its caller to perform.
package enum ReclaimJob<D: Disk>: Sendable {
    /// Asks which of these entries compaction must keep; answer in the same order. Answer true if the Raft log or a
    /// running snapshot transfer has the entry at exactly this location, or does not know its location yet. Before
    /// answering false, queue the record that made the entry obsolete, such as a truncation.
    case ask([EntryLocation])
    /// Call `work.run()` on any thread except the log writer's, because it blocks while reading or deleting files. The
    /// case is indirect so that handling a nil job after each write needs no type metadata lookup.
    indirect case work(ReclaimWork<D>)
}

/// The result of a compaction job, to be passed to `NodeLog.reclaimed`.
package struct ReclaimOutcome: Sendable {
    enum Kind: Sendable {
        case answers([Bool])
        case footerRead(SegmentContents)
        case loaded([RelocatedRecord])
        case retired(DirectoryIdentity, SpareSegment?)
        case discarded
        case failed(LogStoreFailure)
        /// The segment's footer cannot be read.
        case unreadable
    }

    let kind: Kind

    /// Builds the reply to `ReclaimJob.ask`: for each entry, whether it is still needed.
    package static func answers(_ answers: [Bool]) -> ReclaimOutcome { ReclaimOutcome(kind: .answers(answers)) }

    /// The error, if the compaction job failed. A failure loses no data.
    package var failure: LogStoreFailure? { if case .failed(let failure) = kind { failure } else { nil } }
}

/// A bounded step of log compaction that blocks on disk I/O.
package struct ReclaimWork<D: Disk>: Sendable {
    enum Kind: Sendable {
        /// Read the segment's footer.
        case survey(UInt32)
        /// Read the live records that are to be copied, and verify their checksums.
        case load([LocatedRecord])
        /// Record in the data directory's identity file that the segment was removed on purpose. Then delete the
        /// segment file, or keep it for reuse if `keep` is set, no stream links to it and all of it is readable.
        case retire(DirectoryIdentity, SpareSegment, keep: Bool)
        /// Delete a file that was kept for recycling.
        case discard(SpareSegment)
    }

    let disk: D
    let kind: Kind

    /// The bytes that the work will add to the log, for rate limiting.
    package var relocatedBytes: Int {
        guard case .load(let records) = kind else { return 0 }
        return records.reduce(0) { $0 + Int($1.length) + SegmentUsage.directoryOverhead }
    }

    /// The segment that this work removes from the log, if any.
    package var retiredSegment: UInt32? { if case .retire(_, let spare, _) = kind { spare.segment } else { nil } }

    package func run() -> ReclaimOutcome {
        do throws(LogStoreFailure) {
            switch kind {
            case .survey(let segment):
                guard let contents = try SegmentContents.read(segment, from: disk) else {
                    return ReclaimOutcome(kind: .unreadable)
                }
                return ReclaimOutcome(kind: .footerRead(contents))
            case .load(let records): return ReclaimOutcome(kind: .loaded(try load(records)))
            case .retire(let identity, let segment, let keep):
                return ReclaimOutcome(kind: try retire(identity, segment, keep: keep))
            case .discard(let spare):
                remove(spare)
                return ReclaimOutcome(kind: .discarded)
            }
        } catch {
            return ReclaimOutcome(kind: .failed(error))
        }
    }

    /// Reads the records and returns those that are intact.
    private func load(_ records: [LocatedRecord]) throws(LogStoreFailure) -> [RelocatedRecord] {
        guard let segment = records.first?.segment else { return [] }
        let name = SegmentName.name(of: segment)
        let (file, length) = try disk.openWithLength(name)
        defer { disk.close(file) }
        // The read-ahead buffer fetches adjacent records with a single read.
        var scanBuffer = ScanBuffer(disk: disk, file: file, fileLength: length)
        var loaded: [RelocatedRecord] = []
        loaded.reserveCapacity(records.count)
        for record in records {
            if record.length == 0 {
                loaded.append(RelocatedRecord(record: record, payload: Bytes()))
                continue
            }
            guard record.offset > 0, let bytes = scanBuffer.bytes(at: record.offset, count: Int(record.length)),
                CRC32C.checksum(bytes) == record.checksum
            else { continue }
            loaded.append(RelocatedRecord(record: record, payload: bytes))
        }
        return loaded
    }

    private func retire(
        _ identity: DirectoryIdentity, _ segment: SpareSegment, keep: Bool
    ) throws(LogStoreFailure) -> ReclaimOutcome.Kind {
        try identity.write(to: disk)
        let name = SegmentName.name(of: segment.segment)
        if keep, (try? disk.linkCount(of: name)) == 1, isReadable(segment) { return .retired(identity, segment) }
        remove(segment)
        return .retired(identity, nil)
    }

    private func remove(_ segment: SpareSegment) {
        do throws(DiskFailure) {
            try disk.remove(SegmentName.name(of: segment.segment))
            try disk.syncDirectory()
        } catch {
            // A failed deletion is harmless. The segment is recorded as removed, so the next startup deletes its file.
        }
    }

    /// Checks a segment file for bad sectors before it is reused. A bad sector stays unreadable until overwritten. If
    /// the log ended just before one, recovery would have to assume that the sector held records and report them lost.
    private func isReadable(_ spare: SpareSegment) -> Bool {
        guard let file = try? disk.open(SegmentName.name(of: spare.segment)) else { return false }
        defer { disk.close(file) }
        guard let length = try? disk.length(of: file) else { return false }
        let step = 64 << 10
        return stride(from: 0, to: length, by: step).allSatisfy { offset in
            disk.readWithRetries(file, at: offset, count: min(step, length - offset)) != nil
        }
    }
}
