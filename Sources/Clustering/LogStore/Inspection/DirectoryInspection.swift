package import Primitives

/// Read-only access to the data directory of a stopped node. Unlike `NodeLog.open`, it neither counts as a start of the
/// node nor erases a torn write at the end of the log.
package struct DirectoryInspection<D: ReadableDisk>: Sendable {
    private let disk: D
    private let segmentNumbers: [UInt32]

    /// Lists the data directory's files.
    /// - Throws: `identityMissing` if the directory has neither a `store` file nor a segment.
    package init(disk: D) throws(LogStoreFailure) {
        self.disk = disk
        let names = try withDiskFailure { () throws(DiskFailure) in try disk.list() }
        segmentNumbers = names.compactMap(SegmentName.number).sorted()
        if segmentNumbers.isEmpty && !names.contains(DirectoryIdentity.fileName) { throw .identityMissing }
    }

    // MARK: Verification

    /// Verifies all checksums in the identity file `store` and in the log segments. Also checks that each segment's
    /// footer lists the batches of records that the segment really holds.
    /// - Throws: If a newer release wrote the data or a disk operation fails. Damage is listed in the result instead.
    package func verify() throws(LogStoreFailure) -> DirectoryVerification {
        var result = DirectoryVerification()
        let identity = try verifyIdentity(&result)
        var scan = LogScan(disk: disk, readsEverything: true)
        _ = try scanSegments(&scan, identity, &result)
        defer { close(scan) }
        result.segments = scan.segments.count
        result.frames = scan.report.frames
        result.records = scan.report.records
        result.bytes += scan.verifiedBytes
        for finding in scan.findings {
            result.problems.append(DirectoryProblem(finding.what, segment: finding.segment, offset: finding.offset))
        }
        for item in scan.items { result.problems += DirectoryInspection.damage(of: item) }
        verifyChain(scan, identity, &result)
        return result
    }

    private func verifyIdentity(_ result: inout DirectoryVerification) throws(LogStoreFailure) -> DirectoryIdentity? {
        let identity: DirectoryIdentity
        do throws(LogStoreFailure) {
            identity = try DirectoryIdentity.read(from: disk)
        } catch {
            switch error {
            case .identityDamaged: result.problems.append(DirectoryProblem("no copy is intact"))
            case .disk(.notFound): result.problems.append(DirectoryProblem("the file is missing"))
            default: throw error
            }
            return nil
        }
        let expected = identity.encode()
        let bytes = try withDiskFailure { () throws(DiskFailure) in
            let file = try disk.open(DirectoryIdentity.fileName)
            defer { disk.close(file) }
            return try disk.readSkippingErrors(file, limit: expected.count)
        }
        if let offset = bytes.difference(from: expected) {
            result.problems.append(DirectoryProblem("one of the copies is damaged", offset: offset))
        }
        if identity.hasLostRecords {
            result.problems.append(
                DirectoryProblem("an earlier start found that records were lost, and could not identify them"))
        }
        result.bytes += bytes.count
        return identity
    }

    private func verifyChain(_ scan: LogScan<D>, _ identity: DirectoryIdentity?, _ result: inout DirectoryVerification)
    {
        let last = scan.segments.lastIndex { $0.isSealed || !$0.frames.isEmpty } ?? 0
        for (position, segment) in scan.segments.enumerated() where !segment.isSealed {
            let number = segment.header.segment
            if position < last {
                result.problems.append(
                    DirectoryProblem("no intact footer, although the log continues after this segment", segment: number)
                )
            } else if segment.writtenDataEnd > segment.end {
                let count = segment.writtenDataEnd - segment.end
                result.tornTails.append(
                    DirectoryProblem(
                        "torn tail of \(count) bytes, never confirmed", segment: number, offset: segment.end))
            }
        }
        guard let identity else { return }
        for segment in scan.segments where segment.isSealed {
            let next = identity.retired.existing(from: segment.next)
            guard !segmentNumbers.contains(next) else { continue }
            result.problems.append(
                DirectoryProblem("missing; it follows segment \(segment.header.segment) in the log", segment: next))
        }
        for range in identity.retired {
            let next = identity.retired.existing(from: range.next)
            guard !segmentNumbers.contains(next) else { continue }
            result.problems.append(
                DirectoryProblem("missing; it follows retired segment \(range.last) in the log", segment: next))
        }
        if let missing = identity.retired.gap(in: segmentNumbers),
            !result.problems.contains(where: { $0.segment == missing })
        {
            result.problems.append(DirectoryProblem("missing; the log continues after it", segment: missing))
        }
        if identity.lastSegment > segmentNumbers.last ?? 0, identity.retired.range(of: identity.lastSegment) == nil {
            result.problems.append(
                DirectoryProblem("missing; it existed at the last start", segment: identity.lastSegment))
        }
    }

    private static func damage(of item: RecoveredItem) -> [DirectoryProblem] {
        item.damagedRecords.map { record in
            let hasIndex = record.kind == .entries || record.index > 0
            let what =
                record.offset == 0
                ? "the location of a record of kind \(record.kind) is unknown"
                : "the checksum of a record of kind \(record.kind) and \(record.length) bytes does not match"
            return DirectoryProblem(
                what, segment: record.segment, offset: record.offset == 0 ? nil : record.offset, group: record.group,
                index: hasIndex ? LogIndex(record.index) : nil)
        }
    }

    // MARK: Contents

    /// Returns what `NodeLog.open` would recover. Sealed segments are read from their footers.
    package func contents() throws(LogStoreFailure) -> DirectoryContents {
        let identity = try DirectoryIdentity.read(from: disk)
        var scan = LogScan(disk: disk)
        var ignoredProblems = DirectoryVerification()
        let unsyncedWrite = try scanSegments(&scan, identity, &ignoredProblems)
        defer { close(scan) }
        scan.noteMissing(among: segmentNumbers, of: identity)
        let replay = LogReplay(scan.items)
        let groups = replay.recovered(hasUnidentifiedLoss: scan.hasUnidentifiedLoss) { scan.payload(of: $0) }
        return DirectoryContents(
            directoryID: identity.directoryID, incarnation: identity.incarnation,
            segments: scan.segments.enumerated().map { position, segment in
                let end = unsyncedWrite?.segment == position ? unsyncedWrite?.range.lowerBound : nil
                return DirectoryContents.Segment(
                    number: segment.header.segment, generation: segment.header.generation,
                    frames: segment.isSealed ? segment.sealedFrames : segment.frames.count, bytes: segment.length,
                    usedBytes: segment.isSealed ? segment.length : end ?? segment.end, isSealed: segment.isSealed)
            },
            groups: groups.map { found in
                let entries = found.group.retained + found.group.entries
                let liveBytes = entries.reduce(0) { $0 + Int($1.length) } + found.controls.reduce(0) { $0 + $1.length }
                return DirectoryContents.Group(recovered: found.group, liveBytes: liveBytes)
            },
            removedGroups: replay.removedGroups)
    }

    // MARK: Scanning

    /// Scans the segments in order, as recovery does. Files with a damaged or foreign header are reported and skipped.
    /// - Returns: The location of the log's last write, if that write may not have been synced.
    private func scanSegments(
        _ scan: inout LogScan<D>, _ identity: DirectoryIdentity?, _ result: inout DirectoryVerification
    ) throws(LogStoreFailure) -> (segment: Int, range: Range<Int>)? {
        var retired = (identity?.retired ?? [])[...]
        // Skip segment files left over from compaction, which startup would delete.
        for number in segmentNumbers where identity?.retired.range(of: number) == nil {
            while let range = retired.first, range.first < number {
                try scan.pass(range)
                retired.removeFirst()
            }
            if let segment = try openSegment(number, identity, &result) {
                try scan.scan(segment)
            } else {
                scan.loseSegment()
            }
        }
        for range in retired { try scan.pass(range) }
        return try scan.finish()
    }

    private func openSegment(
        _ number: UInt32, _ identity: DirectoryIdentity?, _ result: inout DirectoryVerification
    ) throws(LogStoreFailure) -> FoundSegment<D.File>? {
        let name = SegmentName.name(of: number)
        let (file, length) = try disk.openWithLength(name)
        let head = try withDiskFailure { () throws(DiskFailure) in
            try disk.readSkippingErrors(file, limit: SegmentHeader.size)
        }
        let header = try SegmentHeader(decoding: head, file: name)
        guard let header, header.segment == number, header.directoryID == identity?.directoryID ?? header.directoryID
        else {
            disk.close(file)
            let what =
                header == nil
                ? "no copy of the header is intact" : "it belongs to another data directory or log position"
            result.problems.append(DirectoryProblem(what, segment: number, offset: 0))
            return nil
        }
        if let offset = head.difference(from: header.encode()) {
            result.problems.append(
                DirectoryProblem("one of the header's copies is damaged", segment: number, offset: offset))
        }
        result.bytes += head.count
        return FoundSegment(header: header, file: file, length: length)
    }

    private func close(_ scan: LogScan<D>) { for segment in scan.segments { disk.close(segment.file) } }
}
