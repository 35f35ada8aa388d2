package import Primitives

package enum EntryReadFailure: Error, Hashable, Sendable {
    /// The segment's file cannot be opened.
    case disk(DiskFailure)
    /// The segment file is missing, the bytes are unreadable, or the entry's checksum, group, index or term does not
    /// match the location. The entry must be fetched from a peer.
    case damaged(EntryLocation)
}

/// Reads entries by location, combining adjacent entries into one read. Not thread-safe.
///
/// Compaction may have deleted or reused a segment file, so a read from it can fail. The caller must then read the
/// entry at the location to which compaction moved it (``Relocation``).
package struct EntryReader<D: ReadableDisk>: Sendable {
    private let disk: D
    /// The open files, least recently used first. A few are enough, because reads move forward through the log.
    private var openFiles: [(segment: UInt32, file: D.File)] = []

    package static var openFileLimit: Int { 16 }
    /// The maximum size of one read in bytes, unless a single entry is larger.
    package static var readLimit: Int { 1 << 20 }
    /// The largest gap in bytes between two entries that are combined into one read.
    package static var gapLimit: Int { 16 << 10 }

    package init(disk: D) { self.disk = disk }

    package mutating func read(_ location: EntryLocation) throws(EntryReadFailure) -> Entry {
        let file = try openFile(for: location)
        guard fitsInFile(file, location) else { throw .damaged(location) }
        // A persistent read error is treated like corruption.
        guard
            let bytes = disk.readWithRetries(file, at: Int(location.offset), count: Int(location.length))
        else { throw .damaged(location) }
        return try location.verify(bytes)
    }

    /// Reads several entries. Consecutive locations that are close on disk share one read and one buffer.
    package mutating func read(_ locations: [EntryLocation]) -> [Result<Entry, EntryReadFailure>] {
        var results: [Result<Entry, EntryReadFailure>] = []
        results.reserveCapacity(locations.count)
        var start = 0
        while start < locations.count {
            let end = runEnd(in: locations, from: start)
            read(locations[start..<end], into: &results)
            start = end
        }
        return results
    }

    /// Reads individual message bodies. After a failure, the caller reads the whole entry to find the cause.
    package mutating func readBodies(_ request: BodyRead) -> BodyRead.Outcome {
        request.run { location, range in
            guard location.offset > 0, let file = try? openFile(for: location),
                range.count <= EntryReader.readLimit || fitsInFile(file, location)
            else { return nil }
            return disk.readWithRetries(file, at: Int(location.offset) + range.lowerBound, count: range.count)
        }
    }

    package mutating func close() {
        for entry in openFiles { disk.close(entry.file) }
        openFiles = []
    }

    /// Closes the cached file descriptor of a segment that compaction has removed from the log.
    package mutating func forget(_ segment: UInt32) {
        guard let index = openFiles.lastIndex(where: { $0.segment == segment }) else { return }
        disk.close(openFiles.remove(at: index).file)
    }

    /// Checks a large entry against the file size, so that a corrupt length cannot cause a huge allocation.
    private func fitsInFile(_ file: D.File, _ location: EntryLocation) -> Bool {
        guard Int(location.length) > EntryReader.readLimit else { return true }
        guard let length = try? disk.length(of: file) else { return false }
        return Int(location.offset) + Int(location.length) <= length
    }

    private func runEnd(in locations: [EntryLocation], from start: Int) -> Int {
        let first = locations[start]
        var end = start + 1
        while end < locations.count {
            let previous = locations[end - 1]
            let next = locations[end]
            let previousEnd = Int(previous.offset) + Int(previous.length)
            guard next.segment == first.segment, Int(next.offset) >= previousEnd,
                Int(next.offset) - previousEnd <= EntryReader.gapLimit,
                Int(next.offset) + Int(next.length) - Int(first.offset) <= EntryReader.readLimit
            else { break }
            end += 1
        }
        return end
    }

    private mutating func read(
        _ run: ArraySlice<EntryLocation>, into results: inout [Result<Entry, EntryReadFailure>]
    ) {
        guard let first = run.first, let last = run.last else { return }
        guard run.count > 1 else { return results.append(Result { () throws(EntryReadFailure) in try read(first) }) }
        let base = Int(first.offset)
        let file: D.File
        do throws(EntryReadFailure) {
            file = try openFile(for: first)
        } catch {
            for location in run {
                if case .damaged = error {
                    results.append(.failure(.damaged(location)))
                } else {
                    results.append(.failure(error))
                }
            }
            return
        }
        let bytes: Bytes
        do throws(DiskFailure) {
            bytes = try disk.read(file, at: base, count: Int(last.offset) + Int(last.length) - base)
        } catch {
            // Read the entries individually, so that a bad sector fails only the entries in it.
            for location in run {
                do throws(EntryReadFailure) {
                    results.append(.success(try read(location)))
                } catch {
                    results.append(.failure(error))
                }
            }
            return
        }
        for location in run {
            let start = Int(location.offset) - base
            let end = start + Int(location.length)
            guard end <= bytes.count else {
                results.append(.failure(.damaged(location)))
                continue
            }
            do throws(EntryReadFailure) {
                results.append(.success(try location.verify(bytes[start..<end])))
            } catch {
                results.append(.failure(error))
            }
        }
    }

    /// Opens an entry's segment file. A missing file is reported as a damaged entry, although compaction may only have
    /// moved the entry and deleted the file.
    private mutating func openFile(for location: EntryLocation) throws(EntryReadFailure) -> D.File {
        do throws(DiskFailure) {
            return try file(of: location.segment)
        } catch {
            if case .notFound = error { throw .damaged(location) }
            throw .disk(error)
        }
    }

    mutating func file(of segment: UInt32) throws(DiskFailure) -> D.File {
        if let index = openFiles.lastIndex(where: { $0.segment == segment }) {
            let entry = openFiles.remove(at: index)
            openFiles.append(entry)
            return entry.file
        }
        let file = try disk.open(SegmentName.name(of: segment))
        if openFiles.count == EntryReader.openFileLimit { disk.close(openFiles.removeFirst().file) }
        openFiles.append((segment, file))
        return file
    }
}

extension EntryLocation {
    /// Decodes an entry read from disk, and checks its length, checksum, group, index and term against this location.
    func verify(_ bytes: Bytes) throws(EntryReadFailure) -> Entry {
        guard offset > 0, bytes.count == Int(length), CRC32C.checksum(bytes) == checksum else { throw .damaged(self) }
        let entry: Entry
        do throws(DecodingFailure) {
            entry = try Entry(bytes)
        } catch {
            throw .damaged(self)
        }
        guard entry.group == group, entry.index == index, entry.term == term else { throw .damaged(self) }
        return entry
    }
}
