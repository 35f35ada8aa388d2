import Primitives
import Synchronization

/// A thread-safe countdown.
final class CountDown: Sendable {
    private let remaining: Mutex<Int>
    init(_ count: Int) { remaining = Mutex(count) }

    /// Decrements the count. Returns false if it was already zero.
    func take() -> Bool {
        remaining.withLock { remaining in
            guard remaining > 0 else { return false }
            remaining -= 1
            return true
        }
    }
}

/// An in-memory disk. In a crash, each unsynced sector is independently kept, lost or torn.
final class MemoryDisk: Disk {
    struct File: Sendable {
        let node: Int
    }

    struct Inode: Sendable {
        var bytes: [UInt8] = []
        var durable: [UInt8] = []
        /// Sectors written since the last sync.
        var dirtySectors: Set<Int> = []
    }

    struct State: Sendable {
        var inodes: [Inode] = []
        /// The current directory entries. `durableNames` has those of the last directory sync.
        var names: [String: Int] = [:]
        var durableNames: [String: Int] = [:]
        var syncs = 0
        var failingSyncs = false
    }

    static let sector = 512
    private let state: Mutex<State>

    init() { state = Mutex(State()) }
    private init(_ copy: State) { state = Mutex(copy) }

    /// An independent copy.
    func clone() -> MemoryDisk { MemoryDisk(state.withLock { $0 }) }

    var syncs: Int { state.withLock { $0.syncs } }

    /// Sets whether subsequent syncs fail.
    func failSyncs(_ failing: Bool = true) { state.withLock { $0.failingSyncs = failing } }

    /// Simulates a power failure.
    func crash(_ random: inout SeededRandom) {
        var generator = random
        state.withLock { state in
            for index in state.inodes.indices { state.inodes[index].crash(&generator) }
            // Unsynced directory changes are either all kept or all lost.
            if generator.oneIn(2) { state.names = state.durableNames } else { state.durableNames = state.names }
        }
        random = generator
    }

    func contents(_ name: String) -> [UInt8] {
        state.withLock { state in state.names[name].map { state.inodes[$0].bytes } ?? [] }
    }

    /// Replaces a file's contents, durably.
    func replace(_ name: String, with bytes: [UInt8]) {
        state.withLock { state in
            guard let node = state.names[name] else { return }
            state.inodes[node] = Inode(bytes: bytes, durable: bytes)
        }
    }

    /// Removes a file, durably.
    func lose(_ name: String) {
        state.withLock { state in
            state.names[name] = nil
            state.durableNames[name] = nil
        }
    }

    func list() throws(DiskFailure) -> [String] { state.withLock { $0.names.keys.sorted() } }

    func open(_ name: String) throws(DiskFailure) -> File {
        guard let node = state.withLock({ $0.names[name] }) else { throw .notFound(name) }
        return File(node: node)
    }

    func create(_ name: String) throws(DiskFailure) -> File {
        let node: Int? = state.withLock { state in
            guard state.names[name] == nil else { return nil }
            state.inodes.append(Inode())
            state.names[name] = state.inodes.count - 1
            return state.inodes.count - 1
        }
        guard let node else { throw .system(errno: 17, operation: "create", file: name) }
        return File(node: node)
    }

    func reserve(_ file: File, count: Int) throws(DiskFailure) -> Bool {
        let zeros = [UInt8](repeating: 0, count: count)
        state.withLock { state in zeros.withUnsafeBytes { state.inodes[file.node].write($0, at: 0) } }
        return true
    }

    func length(of file: File) throws(DiskFailure) -> Int { state.withLock { $0.inodes[file.node].bytes.count } }

    func read(_ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(DiskFailure) -> Int {
        let target = UnsafeMutableRawBufferPointer(rebasing: buffer[...])
        return state.withLock { state in
            state.inodes[file.node].bytes.withUnsafeBytes { bytes in
                let start = min(offset, bytes.count)
                let count = min(target.count, bytes.count - start)
                target.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[start..<start + count]))
                return count
            }
        }
    }

    func write(_ file: File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure) {
        state.withLock { state in
            var position = offset
            for part in parts {
                part.withUnsafeBytes { state.inodes[file.node].write($0, at: position) }
                position += part.count
            }
        }
    }

    func sync(_ file: File) throws(DiskFailure) {
        let failed = state.withLock { state in
            if state.failingSyncs {
                // As on Linux, the pages are marked clean and stay readable, but the next crash loses them.
                state.inodes[file.node].dirtySectors = []
                return true
            }
            state.syncs += 1
            state.inodes[file.node].sync()
            return false
        }
        if failed { throw .system(errno: 5, operation: "fdatasync", file: "") }
    }

    func close(_ file: File) {}

    func rename(_ name: String, to newName: String) throws(DiskFailure) {
        let found = state.withLock { state in
            guard let node = state.names.removeValue(forKey: name) else { return false }
            state.names[newName] = node
            return true
        }
        if !found { throw .notFound(name) }
    }

    func exchange(_ name: String, _ other: String) throws(DiskFailure) {
        let found = state.withLock { state in
            guard let first = state.names[name], let second = state.names[other] else { return false }
            state.names[name] = second
            state.names[other] = first
            return true
        }
        if !found { throw .notFound(other) }
    }

    func remove(_ name: String) throws(DiskFailure) {
        let found = state.withLock { $0.names.removeValue(forKey: name) != nil }
        if !found { throw .notFound(name) }
    }

    func syncDirectory() throws(DiskFailure) { state.withLock { $0.durableNames = $0.names } }
}

extension MemoryDisk.Inode {
    mutating func write(_ data: UnsafeRawBufferPointer, at offset: Int) {
        guard !data.isEmpty else { return }
        if bytes.count < offset + data.count {
            bytes.append(contentsOf: [UInt8](repeating: 0, count: offset + data.count - bytes.count))
        }
        bytes.withUnsafeMutableBytes { UnsafeMutableRawBufferPointer(rebasing: $0[offset...]).copyMemory(from: data) }
        for sector in offset / MemoryDisk.sector...(offset + data.count - 1) / MemoryDisk.sector {
            dirtySectors.insert(sector)
        }
    }

    mutating func sync() {
        if durable.count < bytes.count {
            durable.append(contentsOf: [UInt8](repeating: 0, count: bytes.count - durable.count))
        }
        for sector in dirtySectors {
            let start = sector * MemoryDisk.sector
            let end = min(start + MemoryDisk.sector, bytes.count)
            durable.replaceSubrange(start..<end, with: bytes[start..<end])
        }
        dirtySectors = []
    }

    mutating func crash(_ random: inout SeededRandom) {
        var result = durable
        if bytes.count > result.count && random.oneIn(2) {
            result.append(contentsOf: [UInt8](repeating: 0, count: bytes.count - result.count))
        }
        for sector in dirtySectors.sorted() {
            let start = sector * MemoryDisk.sector
            let end = min(start + MemoryDisk.sector, bytes.count)
            let keptBytes: Int
            switch random.next(below: 3) {
            case 0: keptBytes = 0
            case 1: keptBytes = end - start
            default: keptBytes = Int(random.next(below: UInt64(end - start) + 1))
            }
            if keptBytes == 0 { continue }
            if result.count < start + keptBytes {
                result.append(contentsOf: [UInt8](repeating: 0, count: start + keptBytes - result.count))
            }
            result.replaceSubrange(start..<start + keptBytes, with: bytes[start..<start + keptBytes])
        }
        self = MemoryDisk.Inode(bytes: result, durable: result)
    }
}
