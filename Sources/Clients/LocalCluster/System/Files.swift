import Foundation

/// File operations whose errors name the file.
package enum Files {
    static func status(_ path: String) -> stat? {
        var result = stat()
        return stat(path, &result) == 0 ? result : nil
    }

    package static func exists(_ path: String) -> Bool { status(path) != nil }

    /// The absolute path without symbolic links; nil if there is no such file.
    static func resolved(_ path: String) -> String? {
        guard let result = realpath(path, nil) else { return nil }
        defer { free(result) }
        return String(cString: result)
    }

    static func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    /// The path itself, and then each directory above it.
    static func ancestors(of path: String) -> some Sequence<String> {
        sequence(first: path) { $0.count > 1 ? parent(of: $0) : nil }
    }

    /// Reads to the end, so that it also works for pipes and the files of /proc.
    package static func bytes(_ path: String) -> [UInt8]? {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return nil }
        defer { close(file) }
        return bytes(from: file)
    }

    static func bytes(from file: Int32) -> [UInt8]? {
        var content: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = Glibc.read(file, &chunk, chunk.count)
            if count == 0 { return content }
            if count < 0 && errno != EINTR { return nil }
            content += chunk[..<max(count, 0)]
        }
    }

    package static func text(_ path: String) -> String? { bytes(path).map { String(decoding: $0, as: UTF8.self) } }

    static func tail(_ path: String, lines: Int) -> [String] {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return [] }
        defer { close(file) }
        lseek(file, max(0, lseek(file, 0, SEEK_END) - (16 << 10)), SEEK_SET)
        return String(decoding: bytes(from: file) ?? [], as: UTF8.self).split(separator: "\n").suffix(lines)
            .map(String.init)
    }

    @discardableResult
    static func write(_ bytes: [UInt8], to file: Int32) -> Bool {
        var offset = 0
        while offset < bytes.count {
            let count = bytes[offset...].withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
            if count < 0 && errno != EINTR { return false }
            offset += max(count, 0)
        }
        return true
    }

    /// Replaces a file atomically. The new file gets no permissions that the old one lacked.
    package static func write(_ text: String, to path: String, mode: UInt32 = 0o666) throws(LocalFailure) {
        try write(Array(text.utf8), to: path, mode: mode)
    }

    static func write(_ bytes: [UInt8], to path: String, mode: mode_t = 0o666) throws(LocalFailure) {
        let temporary = "\(parent(of: path))/.new-\(getpid())"
        unlink(temporary)
        let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode & (status(path)?.st_mode ?? mode))
        guard file >= 0 else { throw .system("write \(path)") }
        defer { close(file) }
        guard write(bytes, to: file), rename(temporary, path) == 0 else {
            let failure = LocalFailure.system("write \(path)")
            unlink(temporary)
            throw failure
        }
    }

    /// Returns nil if the path is not a readable directory.
    static func entries(of directory: String) -> [String]? {
        try? FileManager.default.contentsOfDirectory(atPath: directory)
    }

    /// The sorted entries of a directory, without hidden files.
    static func names(in directory: String) -> [String] {
        (entries(of: directory) ?? []).filter { !$0.hasPrefix(".") }.sorted()
    }

    static func makeDirectory(_ path: String) throws(LocalFailure) {
        guard !exists(path) else { return }
        try makeDirectory(parent(of: path))
        guard mkdir(path, 0o777) == 0 || errno == EEXIST else { throw .system("create \(path)") }
    }

    /// Runs `body` with an exclusive `flock` on the directory. Calls for one directory must not be nested.
    static func exclusively(in directory: String, _ body: () throws(LocalFailure) -> Void) throws(LocalFailure) {
        let file = open(directory, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw .system("open \(directory)") }
        defer { close(file) }
        while flock(file, LOCK_EX) != 0 { guard errno == EINTR else { throw .system("lock \(directory)") } }
        try body()
    }

    /// Deletes a file, if it exists. A directory of that name belongs to the user, and is kept.
    package static func remove(_ path: String) throws(LocalFailure) {
        guard unlink(path) == 0 || errno == ENOENT || errno == EISDIR else { throw .system("delete \(path)") }
    }

    /// Deletes a tree, if it exists. It deletes nothing if the tree has a mount point.
    static func removeTree(_ path: String) throws(LocalFailure) {
        try MountTable.requireNone(MountTable().points(within: path))
        try removeRecursively(path)
    }

    private static func removeRecursively(_ path: String) throws(LocalFailure) {
        guard unlink(path) != 0, errno != ENOENT else { return }
        guard errno == EISDIR else { throw .system("delete \(path)") }
        for name in entries(of: path) ?? [] { try removeRecursively("\(path)/\(name)") }
        guard rmdir(path) == 0 || errno == ENOENT else { throw .system("delete \(path)") }
    }
}
