import Primitives
import Synchronization

/// A disk that injects read errors.
final class ReadErrorDisk: Disk {
    typealias File = MemoryDisk.File
    let memory: MemoryDisk
    private let state = Mutex(State())

    private struct State {
        var unreadableRanges: [String: Range<Int>] = [:]
        var names: [Int: String] = [:]
        var reads = 0
        var opens = 0
        var transientFailures = 0..<0
        var cancelled = Int.max
        var failsPartialPageWrites = false
    }

    init(_ memory: MemoryDisk) { self.memory = memory }

    var opens: Int { state.withLock { $0.opens } }

    /// Returns a copy of the files with the same unreadable ranges.
    func clone() -> ReadErrorDisk {
        let copy = ReadErrorDisk(memory.clone())
        for (name, range) in state.withLock({ $0.unreadableRanges }) { copy.failReads(name, range) }
        return copy
    }

    /// Makes every read fail that overlaps `range`.
    func failReads(_ name: String, _ range: Range<Int>) { state.withLock { $0.unreadableRanges[name] = range } }

    /// Lets `count` more reads succeed and then fails the next `failures` reads.
    func failReads(after count: Int, failures: Int) {
        state.withLock { $0.transientFailures = $0.reads + count..<$0.reads + count + failures }
    }

    /// Lets `count` more reads succeed and then throws `.cancelled` from every read.
    func cancel(after count: Int) { state.withLock { $0.cancelled = $0.reads + count } }

    /// Makes a partial write to an unreadable page fail. Overwriting the whole page makes it readable again.
    func failPartialWritesToUnreadablePages() { state.withLock { $0.failsPartialPageWrites = true } }

    var reads: Int { state.withLock { $0.reads } }

    func list() throws(DiskFailure) -> [String] { try memory.list() }
    func open(_ name: String) throws(DiskFailure) -> File {
        let file = try memory.open(name)
        state.withLock { state in
            state.names[file.node] = name
            state.opens += 1
        }
        return file
    }
    func create(_ name: String) throws(DiskFailure) -> File { try memory.create(name) }
    func length(of file: File) throws(DiskFailure) -> Int { try memory.length(of: file) }

    func read(_ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(DiskFailure) -> Int {
        let count = buffer.count
        let failure: DiskFailure? = state.withLock { state in
            state.reads += 1
            if state.reads > state.cancelled { return .cancelled }
            let isUnreadable = state.names[file.node].flatMap { state.unreadableRanges[$0] }?.overlaps(
                offset..<offset + count)
            guard isUnreadable ?? false || state.transientFailures.contains(state.reads - 1) else { return nil }
            return .system(errno: 5, operation: "read", file: "")
        }
        if let failure { throw failure }
        return try memory.read(file, at: offset, into: buffer)
    }

    func write(_ file: File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure) {
        let count = parts.reduce(0) { $0 + $1.count }
        let isUnreadable = state.withLock { state in
            guard state.failsPartialPageWrites, count > 0, let name = state.names[file.node],
                let range = state.unreadableRanges[name], range.overlaps(offset..<offset + count)
            else { return false }
            let coversRange = offset <= range.lowerBound && offset + count >= range.upperBound
            if coversRange { state.unreadableRanges[name] = nil }
            return !coversRange
        }
        if isUnreadable { throw .system(errno: 5, operation: "write", file: "") }
        try memory.write(file, at: offset, parts)
    }
    func sync(_ file: File) throws(DiskFailure) { try memory.sync(file) }
    func close(_ file: File) {}
    func rename(_ name: String, to newName: String) throws(DiskFailure) {
        try memory.rename(name, to: newName)
        state.withLock { $0.unreadableRanges[newName] = $0.unreadableRanges.removeValue(forKey: name) }
    }
    func exchange(_ name: String, _ other: String) throws(DiskFailure) { try memory.exchange(name, other) }
    func remove(_ name: String) throws(DiskFailure) { try memory.remove(name) }
    func syncDirectory() throws(DiskFailure) { try memory.syncDirectory() }
}
