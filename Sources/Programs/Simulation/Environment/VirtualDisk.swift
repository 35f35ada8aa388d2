import Primitives

/// An in-memory disk that loses unsynced data. At a power failure, each unsynced sector is independently kept, lost or
/// torn, a file that grew may shrink, and only a prefix of the directory changes survives.
///
/// Written data survives a process crash in the page cache, synced or not. Only the simulation's thread uses a disk.
final class VirtualDisk: Disk, @unchecked Sendable {
    struct File: Hashable, Sendable { let number: Int }

    private enum DirectoryChange {
        case created(String, Int)
        case renamed(String, String)
        case exchanged(String, String)
        case removed(String)
    }

    static let sector = 512

    private var files: [VirtualFile] = []
    /// The current directory, which is `durableNames` with `changes` applied.
    private var names: [String: Int] = [:]
    private var durableNames: [String: Int] = [:]
    private var changes: [DirectoryChange] = []

    var readErrorsLeft = 0
    var failsNextSync = false
    /// The number of changes that succeed before power fails; nil for never.
    var changesLeft: Int?
    /// Whether power has failed. Operations then fail until `crash` is called.
    private(set) var isOff = false
    var onPowerLoss: () -> Void = {}
    /// The most bytes that all files together may take; nil for no limit.
    private var capacity: Int?
    private(set) var readErrors: UInt64 = 0
    private(set) var failedSyncs: UInt64 = 0
    /// For a planted bug: writes that equal the contents of the page cache are skipped.
    var skipsEqualWrites = false
    var skipsDirectorySyncs = false

    // MARK: Disk

    func list() throws(DiskFailure) -> [String] { names.keys.sorted() }

    func open(_ name: String) throws(DiskFailure) -> File {
        guard let number = names[name] else { throw .notFound(name) }
        return File(number: number)
    }

    func create(_ name: String) throws(DiskFailure) -> File {
        try countChange("create")
        guard names[name] == nil else { throw .system(errno: 17, operation: "create", file: name) }
        guard freeBytes > 0 else { throw .noSpace }
        files.append(VirtualFile())
        change(.created(name, files.count - 1))
        return File(number: files.count - 1)
    }

    func reserve(_ file: File, count: Int) throws(DiskFailure) -> Bool {
        guard count - files[file.number].bytes.count <= freeBytes else { throw .noSpace }
        files[file.number].prepare(0..<count)
        return true
    }

    func length(of file: File) throws(DiskFailure) -> Int { files[file.number].bytes.count }

    func read(_ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(DiskFailure) -> Int {
        let isRefused = isOff || readErrorsLeft > 0
        if isRefused && !isOff { readErrorsLeft -= 1 }
        guard !isRefused, !files[file.number].isUnreadable(offset..<offset + buffer.count) else {
            readErrors += 1
            throw .system(errno: 5, operation: "read", file: "\(file.number)")
        }
        return files[file.number].bytes.withUnsafeBytes { bytes in
            let start = min(offset, bytes.count)
            let count = min(buffer.count, bytes.count - start)
            guard count > 0 else { return 0 }
            buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[start..<start + count]))
            return count
        }
    }

    func write(_ file: File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure) {
        let count = parts.reduce(0) { $0 + $1.count }
        guard count > 0 else { return }
        try countChange("write")
        if skipsEqualWrites, matchesCache(file, at: offset, parts) { return }
        guard offset + count - files[file.number].bytes.count <= freeBytes else {
            // What fits is written, as a file system does it.
            let fittingCount = files[file.number].bytes.count + freeBytes - offset
            let bytes = parts.flatMap { $0.toArray() }.prefix(max(0, fittingCount))
            if !bytes.isEmpty { put([Bytes(Array(bytes))], count: bytes.count, in: file, at: offset) }
            throw .noSpace
        }
        put(parts, count: count, in: file, at: offset)
    }

    private func put(_ parts: [Bytes], count: Int, in file: File, at offset: Int) {
        files[file.number].prepare(offset..<offset + count)
        var position = offset
        files[file.number].bytes.withUnsafeMutableBytes { bytes in
            for part in parts {
                part.withUnsafeBytes { source in
                    UnsafeMutableRawBufferPointer(rebasing: bytes[position...]).copyMemory(from: source)
                }
                position += part.count
            }
        }
    }

    func sync(_ file: File) throws(DiskFailure) {
        try countChange("fdatasync")
        guard !failsNextSync else {
            failsNextSync = false
            failedSyncs += 1
            files[file.number].failSync()
            throw .system(errno: 5, operation: "fdatasync", file: "\(file.number)")
        }
        files[file.number].sync()
    }

    func close(_ file: File) {}

    func rename(_ name: String, to newName: String) throws(DiskFailure) {
        try countChange("rename")
        guard names[name] != nil else { throw .notFound(name) }
        change(.renamed(name, newName))
    }

    func exchange(_ name: String, _ other: String) throws(DiskFailure) {
        try countChange("rename")
        guard names[name] != nil else { throw .notFound(name) }
        guard names[other] != nil else { throw .notFound(other) }
        change(.exchanged(name, other))
    }

    func link(_ name: String, as newName: String) throws(DiskFailure) {
        try countChange("link")
        guard names[newName] == nil else { throw .system(errno: 17, operation: "link", file: newName) }
        guard freeBytes > 0 else { throw .noSpace }
        change(.created(newName, try open(name).number))
    }

    func linkCount(of name: String) throws(DiskFailure) -> Int {
        let number = try open(name).number
        return names.values.count { $0 == number }
    }

    func remove(_ name: String) throws(DiskFailure) {
        try countChange("unlink")
        guard names[name] != nil else { throw .notFound(name) }
        change(.removed(name))
    }

    func syncDirectory() throws(DiskFailure) {
        try countChange("fsync")
        if skipsDirectorySyncs { return }
        durableNames = names
        changes = []
    }

    private func countChange(_ operation: String) throws(DiskFailure) {
        if changesLeft == 0 && !isOff {
            isOff = true
            onPowerLoss()
        }
        guard !isOff else { throw .system(errno: 5, operation: operation, file: "") }
        if let remaining = changesLeft { changesLeft = remaining - 1 }
    }

    private func change(_ change: DirectoryChange) {
        changes.append(change)
        VirtualDisk.apply(change, to: &names)
    }

    private static func apply(_ change: DirectoryChange, to names: inout [String: Int]) {
        switch change {
        case .created(let name, let number): names[name] = number
        case .renamed(let name, let newName): names[newName] = names.removeValue(forKey: name)
        case .exchanged(let name, let other):
            let number = names[name]
            names[name] = names[other]
            names[other] = number
        case .removed(let name): names[name] = nil
        }
    }

    private var freeBytes: Int {
        guard let capacity else { return .max }
        return max(0, capacity - Set(names.values).reduce(0) { $0 + files[$1].bytes.count })
    }

    private func matchesCache(_ file: File, at offset: Int, _ parts: [Bytes]) -> Bool {
        var position = offset
        for part in parts {
            let range = position..<position + part.count
            guard contents(file, range).elementsEqual(part.toArray()) else { return false }
            position = range.upperBound
        }
        return true
    }

    // MARK: Faults

    /// Returns a disk with the same durable and cached contents, but without the planned failures.
    func copy() -> VirtualDisk {
        let copy = VirtualDisk()
        copy.files = files
        copy.names = names
        copy.durableNames = durableNames
        copy.changes = changes
        return copy
    }

    /// Returns a copy without the changes of the directory that are not synced.
    func durableCopy() -> VirtualDisk {
        let copy = copy()
        (copy.names, copy.changes) = (durableNames, [])
        return copy
    }

    var isFull: Bool { freeBytes == 0 }

    func fill(leaving count: Int) {
        capacity = Set(names.values).reduce(count) { $0 + files[$1].bytes.count }
    }

    func free() { capacity = nil }

    /// Cancels all planned failures. Existing damage stays.
    func recover() {
        readErrorsLeft = 0
        failsNextSync = false
        changesLeft = nil
        free()
    }

    struct Loss {
        var sectors = 0
        var directoryChanges = 0
    }

    /// Simulates a power failure: each unsynced sector is lost, kept or torn.
    func crash(_ random: inout SeededRandom) -> Loss {
        isOff = false
        changesLeft = nil
        var loss = Loss()
        for number in files.indices { loss.sectors += files[number].crash(&random) }
        // A journal makes directory changes durable in order.
        let survivingChangeCount = changes.isEmpty ? 0 : Int(random.next(below: UInt64(changes.count) + 1))
        loss.directoryChanges = changes.count - survivingChangeCount
        for change in changes[..<survivingChangeCount] { VirtualDisk.apply(change, to: &durableNames) }
        names = durableNames
        changes = []
        // Files without a directory entry are freed.
        let linkedFiles = Set(names.values)
        for number in files.indices where !linkedFiles.contains(number) { files[number] = VirtualFile() }
        return loss
    }

    /// For a planted bug: marks the sectors of a range as not durable.
    func unsync(_ file: File, _ range: Range<Int>) { files[file.number].unsync(range) }

    func find(_ name: String) -> File? { names[name].map { File(number: $0) } }

    func count(of file: File) -> Int { files[file.number].bytes.count }

    /// Returns bytes from the page cache, ignoring read errors.
    func contents(_ file: File, _ range: Range<Int>) -> [UInt8] {
        Array(files[file.number].bytes[range.clamped(to: 0..<files[file.number].bytes.count)])
    }

    /// Overwrites bytes in the page cache and on the medium, without growing the file.
    func overwrite(_ bytes: [UInt8], on file: File, at offset: Int, except sparedRange: Range<Int>? = nil) {
        for (position, byte) in zip(offset..., bytes) where position < files[file.number].bytes.count {
            if sparedRange?.contains(position) ?? false { continue }
            files[file.number].bytes[position] = byte
        }
    }

    /// Makes reads of these sectors fail until they are written again.
    func makeUnreadable(_ file: File, _ range: Range<Int>) { files[file.number].makeUnreadable(range) }

    func hasUnreadableSector(_ name: String) -> Bool {
        names[name].map { files[$0].isUnreadable(0..<files[$0].bytes.count) } ?? false
    }

    /// Deletes a file durably, without a directory sync.
    func lose(_ name: String) {
        names[name] = nil
        durableNames[name] = nil
        changes.removeAll { change in
            switch change {
            case .created(let other, _), .removed(let other), .renamed(_, let other): other == name
            case .exchanged: false
            }
        }
    }

    /// Runs `body` without transient read errors or power failure, for inspections from outside the cluster.
    func withoutTransientFaults<T>(_ body: () -> T) -> T {
        let remaining = readErrorsLeft
        let wasOff = isOff
        readErrorsLeft = 0
        isOff = false
        defer {
            readErrorsLeft = remaining
            isOff = wasOff
        }
        return body()
    }
}
