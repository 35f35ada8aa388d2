import Primitives

/// The file `store`: the data directory's ID, its incarnation (start counter) and the segments retired by compaction.
///
/// Two equal copies, at 0 and at 4,096, each little-endian:
///
///      0  u32 magic "WSTO"
///      4  u32 checksum     CRC32C of bytes 8 ..< 48
///      8  u16 version      1; 2 when segments were retired
///     10  u16 zero
///     12  u32 incarnation
///     16  u64 directory ID, high half
///     24  u64 directory ID, low half
///     32  u32 segment      highest segment number at the last start; 0 until the first segment is durable
///     36  u32 flags        bit 0: unidentified records were lost; never cleared
///     40  u32 retired      count of ranges of retired segments
///     44  u32 checksum     CRC32C of these ranges
///
/// The ranges of retired segments start at 8,192, and a copy follows them at the next multiple of 4,096. Each has 32
/// bytes: u32 first and last segment, u64 first and last frame, u32 checksum of the last frame's header, u32 next
/// segment.
struct DirectoryIdentity: Hashable, Sendable {
    var directoryID: DirectoryID
    var incarnation: Incarnation
    var lastSegment: UInt32
    /// Whether recovery has ever found log records missing. Never cleared, because a later startup may not see the gap.
    var hasLostRecords = false
    /// The segments that compaction has removed from the log, as ascending, disjoint ranges.
    var retired: [RetiredRange] = []

    static let fileName = "store"
    /// The scratch file for updates of the identity file. It stays on disk, so that an update needs no free space.
    static let scratchName = "store.new"
    static func isFile(_ name: String) -> Bool { name == fileName || name == scratchName }
    static let version: UInt16 = 2
    static let encodedSize = 48
    static let copyStride = 4_096
    /// The identity file is padded to a multiple of this size, so that an update rarely needs more disk space.
    private static let lengthStep = 1 << 16
    /// The maximum number of bytes read from the identity file: enough for a million ranges of compacted segments.
    private static let sizeLimit = 1 << 26
    private static let magic: UInt32 = 0x4F54_5357

    func encode() -> Bytes {
        var table = ByteWriter()
        for range in retired { range.encode(into: &table) }
        let ranges = table.take()
        let checksum = CRC32C.checksum(ranges)
        var writer = ByteWriter(capacity: DirectoryIdentity.copyStride + DirectoryIdentity.encodedSize)
        encodeCopy(into: &writer, checksum: checksum)
        writer.writeZeros(DirectoryIdentity.copyStride - writer.count)
        encodeCopy(into: &writer, checksum: checksum)
        guard !retired.isEmpty else { return writer.take() }
        for start in DirectoryIdentity.tableOffsets(count: retired.count) {
            writer.writeZeros(start - writer.count)
            writer.write(ranges)
        }
        return writer.take()
    }

    /// Returns the file offsets of the list of compacted segments, which is stored twice for redundancy.
    private static func tableOffsets(count: Int) -> [Int] {
        let first = 2 * copyStride
        return [first, first + align(count * RetiredRange.encodedSize, to: copyStride)]
    }

    private func encodeCopy(into writer: inout ByteWriter, checksum rangesChecksum: UInt32) {
        let start = writer.count
        writer.write(DirectoryIdentity.magic)
        writer.write(UInt32(0))
        writer.write(retired.isEmpty ? 1 : DirectoryIdentity.version)
        writer.write(UInt16(0))
        writer.write(incarnation.rawValue)
        writer.write(directoryID.high)
        writer.write(directoryID.low)
        writer.write(lastSegment)
        writer.write(UInt32(hasLostRecords ? 1 : 0))
        writer.write(UInt32(retired.count))
        writer.write(retired.isEmpty ? 0 : rangesChecksum)
        let checksum = writer.withUnsafeBytes { CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[(start + 8)...])) }
        writer.overwrite(at: start + 4, with: checksum)
    }

    /// Decodes the identity file from the first of its two copies that is intact.
    init(decoding buffer: UnsafeRawBufferPointer) throws(LogStoreFailure) {
        for start in [0, DirectoryIdentity.copyStride] where buffer.count >= start + DirectoryIdentity.encodedSize {
            let copy = UnsafeRawBufferPointer(rebasing: buffer[start..<start + DirectoryIdentity.encodedSize])
            if let identity = try DirectoryIdentity(decodingCopy: copy) {
                self = identity
                retired = try DirectoryIdentity.ranges(
                    in: buffer, count: Int(copy.littleEndian(UInt32.self, at: 40)),
                    checksum: copy.littleEndian(UInt32.self, at: 44))
                return
            }
        }
        throw .identityDamaged
    }

    private static func ranges(
        in buffer: UnsafeRawBufferPointer, count: Int, checksum: UInt32
    ) throws(LogStoreFailure) -> [RetiredRange] {
        guard count > 0 else { return [] }
        let length = count * RetiredRange.encodedSize
        for start in tableOffsets(count: count) where buffer.count >= start + length {
            let table = UnsafeRawBufferPointer(rebasing: buffer[start..<start + length])
            guard CRC32C.checksum(table) == checksum else { continue }
            do throws(DecodingFailure) {
                var reader = ByteReader(table)
                var ranges: [RetiredRange] = []
                while !reader.isAtEnd { ranges.append(try RetiredRange(decoding: &reader)) }
                guard zip(ranges, ranges.dropFirst()).allSatisfy({ $0.last < $1.first }) else { continue }
                return ranges
            } catch {
                continue
            }
        }
        throw .identityDamaged
    }

    private init?(decodingCopy buffer: UnsafeRawBufferPointer) throws(LogStoreFailure) {
        let body = UnsafeRawBufferPointer(rebasing: buffer[8...])
        guard buffer.littleEndian(UInt32.self, at: 0) == DirectoryIdentity.magic,
            buffer.littleEndian(UInt32.self, at: 4) == CRC32C.checksum(body)
        else { return nil }
        let version = buffer.littleEndian(UInt16.self, at: 8)
        guard 1...DirectoryIdentity.version ~= version else {
            throw .unsupportedVersion(file: DirectoryIdentity.fileName, version: Int(version))
        }
        incarnation = Incarnation(buffer.littleEndian(UInt32.self, at: 12))
        directoryID = DirectoryID(
            high: buffer.littleEndian(UInt64.self, at: 16), low: buffer.littleEndian(UInt64.self, at: 24))
        lastSegment = buffer.littleEndian(UInt32.self, at: 32)
        hasLostRecords = buffer.littleEndian(UInt32.self, at: 36) & 1 != 0
        guard max(incarnation.rawValue, lastSegment) <= CounterBound.segment else { return nil }
    }

    init(directoryID: DirectoryID, incarnation: Incarnation, lastSegment: UInt32) {
        self.directoryID = directoryID
        self.incarnation = incarnation
        self.lastSegment = lastSegment
    }
}

extension DirectoryIdentity {
    static func read<D: ReadableDisk>(from disk: D) throws(LogStoreFailure) -> DirectoryIdentity {
        let bytes = try withDiskFailure { () throws(DiskFailure) in
            let file = try disk.open(fileName)
            defer { disk.close(file) }
            return try disk.readSkippingErrors(file, limit: sizeLimit)
        }
        return try bytes.withUnsafeBytes { buffer throws(LogStoreFailure) in try DirectoryIdentity(decoding: buffer) }
    }

    /// Replaces the identity file atomically and durably by overwriting `store.new` and swapping the two names. This
    /// needs no free space, unless `store.new` does not exist yet or is too small.
    func write<D: Disk>(to disk: D) throws(LogStoreFailure) {
        do throws(DiskFailure) {
            try writeScratchFile(on: disk)
        } catch {
            // On a full disk, keep the scratch file and its allocated space. The next attempt rewrites all of it.
            if !error.isOutOfSpace { DirectoryIdentity.removeScratchFile(from: disk) }
            throw .disk(error)
        }
        do throws(DiskFailure) {
            try DirectoryIdentity.promoteScratchFile(on: disk)
        } catch {
            // Swapping the scratch file with the identity file failed, but the swap may still have reached the disk.
            // Unlink the scratch file, so that a retry cannot overwrite what may now be the identity file.
            DirectoryIdentity.removeScratchFile(from: disk)
            throw .disk(error)
        }
    }

    private func writeScratchFile<D: Disk>(on disk: D) throws(DiskFailure) {
        let file = try DirectoryIdentity.openScratchFile(on: disk)
        defer { disk.close(file) }
        let content = encode()
        var padding = ByteWriter()
        padding.writeZeros(align(content.count, to: DirectoryIdentity.lengthStep) - content.count)
        try disk.write(file, at: 0, [content, padding.take()])
        try disk.sync(file)
    }

    private static func promoteScratchFile<D: Disk>(on disk: D) throws(DiskFailure) {
        do throws(DiskFailure) {
            try disk.exchange(scratchName, fileName)
        } catch {
            guard case .notFound = error else { throw error }
            // A new data directory has no identity file to swap with, so a plain rename is needed.
            try disk.rename(scratchName, to: fileName)
        }
        try disk.syncDirectory()
    }

    private static func removeScratchFile<D: Disk>(from disk: D) {
        do throws(DiskFailure) {
            try disk.remove(scratchName)
        } catch {
            // Ignore a failure to delete the scratch file, which may never have been created.
        }
    }

    private static func openScratchFile<D: Disk>(on disk: D) throws(DiskFailure) -> D.File {
        do throws(DiskFailure) {
            return try disk.open(scratchName)
        } catch {
            guard case .notFound = error else { throw error }
            return try disk.create(scratchName)
        }
    }
}
