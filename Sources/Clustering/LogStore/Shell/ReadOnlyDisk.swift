import CPlatform
import Glibc
package import Primitives

/// A read-only directory of POSIX files. It creates nothing, not even the lock file. If the lock file exists, no node
/// can start on the directory while this value or a copy of it lives.
package struct ReadOnlyDisk: ReadableDisk {
    package typealias File = FileDisk.File

    private let disk: FileDisk

    /// Opens the directory at `path`, which must exist, and shares its lock with other readers.
    /// - Throws: `DiskFailure.system` with `EWOULDBLOCK` and the operation `lock` if a node is using the directory;
    ///   `DiskFailure.notFound` if it does not exist.
    package init(path: String) throws(DiskFailure) {
        var descriptor: Int32 = -1
        try FileDisk.check(warren_open_directory(path, &descriptor), "open", path)
        let lock = openat(descriptor, FileDisk.lockName, O_RDONLY | O_CLOEXEC)
        let openError = lock >= 0 ? 0 : errno
        disk = FileDisk(FileDisk.Directory(descriptor: descriptor, lock: lock), path: path)
        if openError == ENOENT { return }
        try FileDisk.check(openError, "open", FileDisk.lockName)
        let lockError = flock(lock, LOCK_SH | LOCK_NB) == 0 ? 0 : errno
        try FileDisk.check(lockError, "lock", FileDisk.lockName)
    }

    package func list() throws(DiskFailure) -> [String] { try disk.list() }

    package func open(_ name: String) throws(DiskFailure) -> File {
        let descriptor = openat(disk.directory.descriptor, name, O_RDONLY | O_CLOEXEC)
        try FileDisk.check(descriptor >= 0 ? 0 : errno, "open", name)
        return File(descriptor: descriptor, name: name)
    }

    package func length(of file: File) throws(DiskFailure) -> Int { try disk.length(of: file) }

    package func read(
        _ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskFailure) -> Int {
        try disk.read(file, at: offset, into: buffer)
    }

    package func close(_ file: File) { disk.close(file) }
}
