package import Primitives

/// An empty, preallocated segment file that is ready for writing.
package struct PreparedSegment<File: Sendable>: Sendable {
    let header: SegmentHeader
    let file: File
    let length: Int
}

/// A segment file that compaction has emptied and kept for reuse.
package struct SpareSegment: Hashable, Sendable {
    var segment: UInt32
    var generation: UInt32
}

/// Prepares a segment in bounded steps: fills a temporary file with zeros, syncs it and renames it. Without the zeros,
/// every `fdatasync` of the log would also have to commit file system metadata, even in preallocated space.
///
/// A reused file is not zeroed again, because a new checksum salt invalidates its old contents. If the log needs a
/// segment urgently, zero-filling stops early: writing the file twice would cost more than the slower syncs do.
package struct SegmentPreparation<D: Disk>: Sendable {
    private let disk: D
    private let header: SegmentHeader
    private let size: Int
    private var spare: SpareSegment?
    private var stage: NameStage
    /// A sync failed, so the file's contents are unknown.
    private var hasFailedSync = false
    private var file: D.File?
    private var writtenBytes = 0
    /// The file is preallocated to its full length, so everything after `writtenBytes` reads as zeros.
    private var isAllocated = false
    private let zeros: Bytes

    /// Which name the segment file currently has, so that a failed preparation can clean it up.
    private enum NameStage: Sendable {
        /// A reused file still has the name of the old segment that it held.
        case spare
        case temporary
        case final
    }

    /// The default number of bytes that one call of `step` fills with zeros.
    package static var largestStep: Int { 1 << 20 }
    private static var zerosSize: Int { 128 << 10 }

    init(disk: D, header: SegmentHeader, size: Int, spare: SpareSegment? = nil) {
        self.disk = disk
        self.header = header
        self.size = SegmentPreparation.fileSize(size)
        self.spare = spare
        stage = spare == nil ? .temporary : .spare
        let count = min(SegmentPreparation.zerosSize, self.size)
        var writer = ByteWriter(capacity: count)
        writer.writeZeros(count)
        zeros = writer.take()
    }

    static func fileSize(_ size: Int) -> Int { align(max(size, 2 * SegmentHeader.size), to: SegmentHeader.pageSize) }

    private var name: String { SegmentName.name(of: header.segment) }
    private var temporaryName: String { name + SegmentName.temporarySuffix }

    /// Zero-fills and syncs the next part of the file. Returns the segment once it is complete.
    /// - Parameters:
    ///   - bytes: the maximum number of bytes to fill.
    ///   - isUrgent: the log has no ready segment. This step is then the last, if the file could be preallocated.
    package mutating func step(
        _ bytes: Int = largestStep, isUrgent: Bool = false
    ) throws(DiskFailure) -> PreparedSegment<D.File>? {
        if let spare, let segment = try recycle(spare) { return segment }
        let file: D.File
        if let open = self.file {
            file = open
        } else {
            file = try disk.create(temporaryName)
            self.file = file
            isAllocated = try disk.reserve(file, count: size)
            try disk.write(file, at: 0, [header.encode()])
            writtenBytes = SegmentHeader.size
        }
        let count = min(bytes, size - writtenBytes)
        if count > 0 {
            try disk.write(file, at: writtenBytes, zeros(count))
            writtenBytes += count
        }
        // Sync every step, so that the device's queue stays short for the log's own syncs.
        try sync(file)
        guard writtenBytes == size || (isAllocated && (isUrgent || followsSharedSegment)) else { return nil }
        return try finish(file)
    }

    /// Whether a stream holds a hard link to one of the last four segments. This segment will then probably be linked
    /// too and never reused, so zero-filling it would double the node's writes.
    private var followsSharedSegment: Bool { (1..<header.segment).suffix(4).contains { disk.isLinked($0) } }

    private func zeros(_ count: Int) -> [Bytes] {
        var parts = Array(repeating: zeros, count: count / zeros.count)
        if count % zeros.count > 0 { parts.append(zeros[0..<(count % zeros.count)]) }
        return parts
    }

    /// Turns an old segment file into a new, empty segment. If a crash interrupts this, recovery deletes the file.
    /// - Returns: nil if a stream has linked to the file since it was retired. A new file is needed then.
    private mutating func recycle(_ spare: SpareSegment) throws(DiskFailure) -> PreparedSegment<D.File>? {
        let oldName = SegmentName.name(of: spare.segment)
        let file = try disk.open(oldName)
        self.file = file
        try disk.rename(oldName, to: temporaryName)
        stage = .temporary
        // A stream keeps a new link only if the old name still exists after linking, so no link can escape this check.
        guard try disk.linkCount(of: temporaryName) == 1 else {
            disk.close(file)
            self.file = nil
            self.spare = nil
            try disk.remove(temporaryName)
            return nil
        }
        let clearedBytes = min(SegmentHeader.clearedSize, size) - SegmentHeader.size
        try disk.write(file, at: 0, [header.encode(), zeros[0..<clearedBytes]])
        try sync(file)
        return try finish(file)
    }

    private mutating func sync(_ file: D.File) throws(DiskFailure) {
        hasFailedSync = true
        try disk.sync(file)
        hasFailedSync = false
    }

    private mutating func finish(_ file: D.File) throws(DiskFailure) -> PreparedSegment<D.File> {
        invariant(stage == .temporary && !hasFailedSync, "a segment gets its final name only after a successful sync")
        // Evict the zeros: the page cache holds them in large folios, and each small write would dirty a whole folio.
        disk.evict(file, at: 0, count: size)
        try disk.rename(temporaryName, to: name)
        stage = .final
        try disk.syncDirectory()
        return PreparedSegment(header: header, file: file, length: size)
    }

    /// Cleans up after a failed step, ignoring further errors. Deletes the file, unless it is a reused segment file and
    /// the only problem was a lack of space.
    /// - Returns: The file that was kept, for `NodeLog.preparationFailed`.
    package mutating func abandon(after failure: DiskFailure) -> SpareSegment? {
        if let file { disk.close(file) }
        file = nil
        do throws(DiskFailure) {
            guard let spare else { return try remove(stage == .final ? name : temporaryName) }
            let oldName = SegmentName.name(of: spare.segment)
            let isReusable = failure.isOutOfSpace && !hasFailedSync
            switch stage {
            case .spare:
                return isReusable ? spare : try remove(oldName)
            case .temporary:
                guard isReusable else { return try remove(temporaryName) }
                // Give the reused file its old name back. After a crash, recovery then deletes it as already compacted.
                try disk.rename(temporaryName, to: oldName)
                return spare
            case .final:
                return try remove(name)
            }
        } catch {
            // A leftover file is harmless: the next startup deletes it or treats it as an empty segment.
            return nil
        }
    }

    private func remove(_ name: String) throws(DiskFailure) -> SpareSegment? {
        try disk.remove(name)
        return nil
    }

    package mutating func run() throws(DiskFailure) -> PreparedSegment<D.File> {
        while true {
            if let segment = try step() { return segment }
        }
    }
}

extension Disk {
    /// Whether a segment's file has a second hard link, from a stream. False if the link count cannot be read.
    func isLinked(_ segment: UInt32) -> Bool { ((try? linkCount(of: SegmentName.name(of: segment))) ?? 1) > 1 }
}
