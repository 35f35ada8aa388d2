import Primitives

/// A disk in memory that can lose unsynced changes, fail and count its reads. Each test uses it from one thread.
final class CrashingDisk: Disk, @unchecked Sendable {
    final class File: @unchecked Sendable {
        var bytes: [UInt8] = []
        var durable: [UInt8] = []
        /// The ranges that the next sync makes durable. A failed sync forgets them, as Linux does.
        var dirtyRanges: [Range<Int>] = []
        var isUnreadable = false

        func persist(_ range: Range<Int>) {
            durable += [UInt8](repeating: 0, count: max(0, range.upperBound - durable.count))
            durable.replaceSubrange(range, with: bytes[range])
        }
    }

    private(set) var files: [String: File] = [:]
    /// The directory at its last sync and after each later change.
    private var directoryVersions: [[String: File]] = [[:]]
    var failsNextSync = false
    var countsLinks = true
    /// The number of writes that succeed before one stores half of its bytes and fails.
    var writesBeforeFailure: Int?
    private(set) var bytesRead = 0
    private(set) var openCount = 0
    private(set) var listings = 0

    var segmentNames: [String] { files.keys.filter { $0.hasSuffix(".seg") }.sorted() }

    func list() -> [String] {
        listings += 1
        return files.keys.sorted()
    }

    func open(_ name: String) throws(DiskFailure) -> File {
        guard let file = files[name] else { throw .notFound(name) }
        openCount += 1
        return file
    }

    func create(_ name: String) throws(DiskFailure) -> File {
        guard files[name] == nil else { throw .system(errno: 17, operation: "create", file: name) }
        files[name] = File()
        directoryVersions.append(files)
        return try open(name)
    }

    func close(_ file: File) { openCount -= 1 }
    func length(of file: File) -> Int { file.bytes.count }

    func read(_ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(DiskFailure) -> Int {
        guard !file.isUnreadable else { throw .system(errno: 5, operation: "read", file: "") }
        let range = (offset..<offset + buffer.count).clamped(to: file.bytes.indices)
        file.bytes[range].withUnsafeBytes { buffer.copyMemory(from: $0) }
        bytesRead += range.count
        return range.count
    }

    func write(_ file: File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure) {
        var bytes = parts.reduce(into: [UInt8]()) { $0 += $1.toArray() }
        let fails = writesBeforeFailure == 0
        writesBeforeFailure = fails ? nil : writesBeforeFailure.map { $0 - 1 }
        if fails { bytes.removeLast(bytes.count / 2) }
        file.bytes += [UInt8](repeating: 0, count: max(0, offset + bytes.count - file.bytes.count))
        file.bytes.replaceSubrange(offset..<offset + bytes.count, with: bytes)
        file.dirtyRanges.append(offset..<offset + bytes.count)
        if fails { throw .noSpace }
    }

    func sync(_ file: File) throws(DiskFailure) {
        defer { (file.dirtyRanges, failsNextSync) = ([], false) }
        guard !failsNextSync else { throw .system(errno: 5, operation: "fdatasync", file: "") }
        for range in file.dirtyRanges { file.persist(range) }
    }

    func rename(_ name: String, to newName: String) throws(DiskFailure) {
        guard let file = files.removeValue(forKey: name) else { throw .notFound(name) }
        files[newName] = file
        directoryVersions.append(files)
    }

    func exchange(_ name: String, _ other: String) throws(DiskFailure) { try rename(name, to: other) }

    func link(_ name: String, as newName: String) throws(DiskFailure) {
        guard let file = files[name] else { throw .notFound(name) }
        files[newName] = file
        directoryVersions.append(files)
    }

    func linkCount(of name: String) throws(DiskFailure) -> Int {
        guard let file = files[name] else { throw .notFound(name) }
        return countsLinks ? files.values.count(where: { $0 === file }) : 1
    }

    func remove(_ name: String) throws(DiskFailure) {
        guard files.removeValue(forKey: name) != nil else { throw .notFound(name) }
        directoryVersions.append(files)
    }

    func syncDirectory() { directoryVersions = [files] }

    /// Makes everything durable, as the kernel's writeback eventually does.
    func writeBack() {
        for file in files.values { try? sync(file) }
        syncDirectory()
    }

    /// Keeps a prefix of the directory's changes, and keeps, tears or loses each unsynced write.
    func crash(_ random: inout SeededRandom) {
        files = directoryVersions[Int(random.next(below: UInt64(directoryVersions.count)))]
        directoryVersions = [files]
        for (_, file) in files.sorted(by: { $0.key < $1.key }) {
            for range in file.dirtyRanges { file.persist(range.prefix(range.count * Int(random.next(below: 3)) / 2)) }
            (file.bytes, file.dirtyRanges) = (file.durable, [])
        }
    }

    func flipByte(of name: String, at position: Int) {
        guard let file = files[name] else { return }
        file.bytes[position] ^= 0x40
        if position < file.durable.count { file.durable[position] = file.bytes[position] }
    }
}
