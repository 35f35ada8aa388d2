import CPlatform
import Glibc
package import Primitives
import Synchronization

/// A directory of POSIX files. The process holds its lock file until the last copy of this value is released.
package struct FileDisk: Disk {
    /// An open file, which must be closed with `close(_:)`.
    package struct File: Sendable {
        let descriptor: Int32
        let name: String
    }

    package static let lockName = "lock"

    final class Directory: Sendable {
        let descriptor: Int32
        /// The lock file's descriptor; -1 if a ``ReadOnlyDisk`` found no lock file.
        let lock: Int32
        let failures = Mutex(WriteFailures())

        init(descriptor: Int32, lock: Int32) {
            self.descriptor = descriptor
            self.lock = lock
        }

        deinit {
            if lock >= 0 { Glibc.close(lock) }
            Glibc.close(descriptor)
        }
    }

    let directory: Directory
    package let path: String

    /// Opens and locks the directory at `path`, creating it if necessary. Its parent must exist.
    /// - Throws: `DiskFailure.system` with `EWOULDBLOCK` and the operation `lock` if another process holds the lock.
    package init(path: String) throws(DiskFailure) {
        self.path = path
        if mkdir(path, 0o750) == 0 { try FileDisk.syncParent(of: path) }
        var descriptor: Int32 = -1
        try FileDisk.check(warren_open_directory(path, &descriptor), "open", path)
        var lock: Int32 = -1
        do throws(DiskFailure) {
            try FileDisk.check(warren_lock_at(descriptor, FileDisk.lockName, &lock), "lock", FileDisk.lockName)
        } catch {
            Glibc.close(descriptor)
            throw error
        }
        directory = Directory(descriptor: descriptor, lock: lock)
        // Prepared segments are the reserve for a full disk, so overwriting them must not allocate new blocks.
        // Consumers continue on a full disk only because prepared files are overwritten in place. ZFS cannot do that.
        warren_disable_copy_on_write(descriptor)
    }

    /// Wraps an open directory without locking it, for ``ReadOnlyDisk``, which takes a shared lock itself.
    init(_ directory: Directory, path: String) {
        self.directory = directory
        self.path = path
    }

    /// Names in the directory, sorted, without those that start with a dot.
    package func list() throws(DiskFailure) -> [String] {
        var names: [String] = []
        let result = withUnsafeMutablePointer(to: &names) { pointer in
            warren_list_directory(
                directory.descriptor,
                { context, name in
                    context?.assumingMemoryBound(to: [String].self).pointee.append(String(cString: name))
                }, pointer)
        }
        try FileDisk.check(result, "list", path)
        return names.sorted()
    }

    package func open(_ name: String) throws(DiskFailure) -> File { try open(name, create: false) }

    /// Creates an empty file that must not exist.
    package func create(_ name: String) throws(DiskFailure) -> File { try open(name, create: true) }

    private func open(_ name: String, create: Bool) throws(DiskFailure) -> File {
        var descriptor: Int32 = -1
        let result = warren_open_at(directory.descriptor, name, create ? 1 : 0, &descriptor)
        if create { try checkWrite(result, "create", name) } else { try FileDisk.check(result, "open", name) }
        return File(descriptor: descriptor, name: name)
    }

    package func length(of file: File) throws(DiskFailure) -> Int {
        var length: UInt64 = 0
        try FileDisk.check(warren_file_length(file.descriptor, &length), "length", file.name)
        return Int(length)
    }

    /// Reads up to the buffer's size; fewer bytes only at the end of the file.
    package func read(
        _ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskFailure) -> Int {
        guard let base = buffer.baseAddress, buffer.count > 0 else { return 0 }
        var done = 0
        try FileDisk.check(warren_pread(file.descriptor, base, buffer.count, UInt64(offset), &done), "read", file.name)
        return done
    }

    /// Asks the kernel to prefetch a byte range into the page cache.
    package func willNeed(_ file: File, at offset: Int, count: Int) {
        _ = warren_will_need(file.descriptor, UInt64(offset), UInt64(count))
    }

    /// Preallocates `count` bytes. Returns false if the file system does not support preallocation.
    package func reserve(_ file: File, count: Int) throws(DiskFailure) -> Bool {
        let result = warren_allocate(file.descriptor, UInt64(count))
        if result == EOPNOTSUPP { return false }
        try checkWrite(result, "allocate", name(of: file))
        return true
    }

    /// Drops the range's clean pages from the page cache.
    package func evict(_ file: File, at offset: Int, count: Int) {
        _ = warren_wont_need(file.descriptor, UInt64(offset), UInt64(count))
    }

    /// Writes all parts with as few calls as the kernel allows.
    package func write(_ file: File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure) {
        let result = withUnsafeTemporaryAllocation(of: iovec.self, capacity: max(parts.count, 1)) { vectors in
            for (index, part) in parts.enumerated() {
                // The pointer may escape this closure, because `parts` keeps the buffers alive until the write returns.
                part.withUnsafeBytes { buffer in
                    vectors.initializeElement(
                        at: index,
                        to: iovec(
                            iov_base: UnsafeMutableRawPointer(mutating: buffer.baseAddress), iov_len: buffer.count))
                }
            }
            guard let base = vectors.baseAddress else { return Int32(0) }
            return withExtendedLifetime(parts) {
                warren_pwritev(file.descriptor, base, Int32(parts.count), UInt64(offset))
            }
        }
        try checkWrite(result, "write", name(of: file))
    }

    /// Calls `fdatasync`. Never retry a failure: the kernel may have marked the unwritten pages as clean.
    package func sync(_ file: File) throws(DiskFailure) {
        SyncDelay.wait()
        try checkWrite(warren_fdatasync(file.descriptor), "fdatasync", name(of: file))
    }

    package func close(_ file: File) { Glibc.close(file.descriptor) }

    /// Renames a file, replacing `newName` if it exists.
    package func rename(_ name: String, to newName: String) throws(DiskFailure) {
        let result = renameat(directory.descriptor, name, directory.descriptor, newName)
        try checkWrite(result == 0 ? 0 : errno, "rename", name)
    }

    /// Swaps two names atomically. If the file system does not support that, renames `name` over `other`.
    package func exchange(_ name: String, _ other: String) throws(DiskFailure) {
        let result = warren_exchange_at(directory.descriptor, name, other)
        if result == EOPNOTSUPP { return try rename(name, to: other) }
        try checkWrite(result, "exchange", name)
    }

    package func link(_ name: String, as newName: String) throws(DiskFailure) {
        let result = linkat(directory.descriptor, name, directory.descriptor, newName, 0)
        try FileDisk.check(result == 0 ? 0 : errno, "link", name)
    }

    package func linkCount(of name: String) throws(DiskFailure) -> Int {
        var status = stat()
        let result = fstatat(directory.descriptor, name, &status, 0)
        try FileDisk.check(result == 0 ? 0 : errno, "stat", name)
        return Int(status.st_nlink)
    }

    package func remove(_ name: String) throws(DiskFailure) {
        let result = unlinkat(directory.descriptor, name, 0)
        try FileDisk.check(result == 0 ? 0 : errno, "remove", name)
    }

    package func syncDirectory() throws(DiskFailure) {
        SyncDelay.wait()
        try checkWrite(warren_fsync(directory.descriptor), "fsync", path)
    }

    /// Returns the free space available to an unprivileged process.
    func freeBytes() throws(DiskFailure) -> Int {
        var free: UInt64 = 0
        try FileDisk.check(warren_free_bytes(directory.descriptor, &free), "statvfs", path)
        return Int(clamping: free)
    }

    func makeDirectory(_ name: String) throws(DiskFailure) {
        let result = mkdirat(directory.descriptor, name, 0o750) == 0 ? 0 : errno
        if result != EEXIST { try FileDisk.check(result, "create", name) }
    }

    func syncDirectory(_ name: String) throws(DiskFailure) { try FileDisk.syncDirectory(at: "\(path)/\(name)") }

    /// Makes the name of a new directory durable.
    private static func syncParent(of path: String) throws(DiskFailure) {
        let trimmed = path.hasSuffix("/") ? String(path.dropLast()) : path
        try syncDirectory(at: trimmed.lastIndex(of: "/").map { String(trimmed[...$0]) } ?? ".")
    }

    private static func syncDirectory(at path: String) throws(DiskFailure) {
        var descriptor: Int32 = -1
        try check(warren_open_directory(path, &descriptor), "open", path)
        defer { Glibc.close(descriptor) }
        SyncDelay.wait()
        try check(warren_fsync(descriptor), "fsync", path)
    }

    package var writeFailures: WriteFailures { directory.failures.withLock { $0 } }

    private func checkWrite(_ result: Int32, _ operation: String, _ file: @autoclosure () -> String) throws(DiskFailure)
    {
        guard result != 0 else { return }
        let name = file()
        if result != ENOENT && result != EEXIST {
            let failure = DiskFailure.system(errno: result, operation: operation, file: name)
            directory.failures.withLock { $0 = WriteFailures(count: $0.count + 1, last: failure) }
        }
        try FileDisk.check(result, operation, name)
    }

    /// Looks up the file's current name, because a segment is renamed while it is open.
    private func name(of file: File) -> String {
        var path = [CChar](repeating: 0, count: Int(PATH_MAX))
        let length = readlink("/proc/thread-self/fd/\(file.descriptor)", &path, path.count)
        let last = path.prefix(max(length, 0)).map { UInt8(bitPattern: $0) }.split(separator: UInt8(ascii: "/")).last
        return last.map { String(decoding: $0, as: UTF8.self) } ?? file.name
    }

    static func check(_ result: Int32, _ operation: String, _ file: String) throws(DiskFailure) {
        switch result {
        case 0: return
        case ENOENT: throw .notFound(file)
        case ENOSPC, EDQUOT: throw .noSpace
        default: throw .system(errno: result, operation: operation, file: file)
        }
    }
}

package struct WriteFailures: Sendable {
    package var count: UInt64 = 0
    package var last: DiskFailure?
}
