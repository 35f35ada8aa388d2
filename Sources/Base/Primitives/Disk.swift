import CPlatform

/// Why a disk operation failed.
public enum DiskFailure: Error, Hashable, Sendable {
    case notFound(String)
    /// The disk is full, or a quota is used up.
    case noSpace
    /// The read was cancelled. This does not indicate a disk fault.
    case cancelled
    /// An `errno`, with the operation and the file that caused it.
    case system(errno: Int32, operation: String, file: String)

    /// Whether the operation may succeed once space is freed. A write that failed this way is not durable.
    public var isOutOfSpace: Bool { self == .noSpace }
}

extension DiskFailure: CustomStringConvertible {
    /// The operation, the file and the system's error text.
    public var description: String {
        switch self {
        case .notFound(let file): "there is no file '\(file)'"
        case .noSpace: "no space left on the disk"
        case .cancelled: "the read was cancelled"
        case .system(let errno, let operation, let file):
            "\(operation) '\(file)': \(String(cString: warren_error_text(errno))) (errno \(errno))"
        }
    }
}

/// A read-only directory of files. Calls block, so only the log writer or a reader thread makes them.
public protocol ReadableDisk: Sendable {
    /// An open file.
    associatedtype File: Sendable

    /// Names of all files in the directory, sorted.
    func list() throws(DiskFailure) -> [String]
    /// Opens an existing file. A ``Disk`` opens it for writing too.
    func open(_ name: String) throws(DiskFailure) -> File
    func length(of file: File) throws(DiskFailure) -> Int
    /// Reads up to `buffer.count` bytes at `offset`; fewer only at the end of the file.
    func read(_ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(DiskFailure) -> Int
    func close(_ file: File)
    /// Evicts a range from the page cache, so that the next read comes from the device.
    func evict(_ file: File, at offset: Int, count: Int)
}

/// A writable directory of files, for the log store. The server uses POSIX files. The simulator uses virtual files,
/// which lose unsynced data in a crash.
public protocol Disk: ReadableDisk {
    /// Creates an empty file; it must not exist.
    func create(_ name: String) throws(DiskFailure) -> File
    /// Allocates the first `count` bytes of an empty file, so that a full disk is detected before any write.
    /// - Returns: whether the file now has these bytes, all zero; false if the file system cannot preallocate.
    func reserve(_ file: File, count: Int) throws(DiskFailure) -> Bool
    /// Writes all of `parts`, one after the other, at `offset`.
    func write(_ file: File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure)
    /// Makes the file's contents durable (fdatasync).
    func sync(_ file: File) throws(DiskFailure)
    func rename(_ name: String, to newName: String) throws(DiskFailure)
    /// Atomically swaps the names of two files. Without file system support, it renames `name` over `other`.
    func exchange(_ name: String, _ other: String) throws(DiskFailure)
    /// Gives a file another name, which must not exist (a hard link).
    func link(_ name: String, as newName: String) throws(DiskFailure)
    /// Returns how many names a file has.
    func linkCount(of name: String) throws(DiskFailure) -> Int
    func remove(_ name: String) throws(DiskFailure)
    /// Makes creations, renames and removals durable (fsync of the directory).
    func syncDirectory() throws(DiskFailure)
}

extension Disk {
    /// Reserves nothing, for disks that detect a lack of space only when they write.
    public func reserve(_ file: File, count: Int) throws(DiskFailure) -> Bool { false }

    /// Fails with `EOPNOTSUPP`, for disks without hard links.
    public func link(_ name: String, as newName: String) throws(DiskFailure) {
        throw .system(errno: 95, operation: "link", file: name)
    }

    /// Returns 1, for disks without hard links.
    public func linkCount(of name: String) throws(DiskFailure) -> Int { 1 }
}

extension ReadableDisk {
    /// Does nothing, for disks without a cache.
    public func evict(_ file: File, at offset: Int, count: Int) {}
}
