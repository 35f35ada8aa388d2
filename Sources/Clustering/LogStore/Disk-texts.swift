package import Primitives

// Helpers for the small files beside the log.
extension Disk {
    private func openIfPresent(_ name: String) throws(DiskFailure) -> File? {
        do {
            return try open(name)
        } catch {
            guard case .notFound = error else { throw error }
            return nil
        }
    }

    /// Returns the first `limit` bytes of a text file, or nil if the file does not exist.
    package func text(of name: String, limit: Int) throws(DiskFailure) -> String? {
        guard let file = try openIfPresent(name) else { return nil }
        defer { close(file) }
        return String(decoding: try readSkippingErrors(file, limit: limit).toArray(), as: UTF8.self)
    }

    /// Returns whether the file existed.
    @discardableResult
    package func removeIfPresent(_ name: String) throws(DiskFailure) -> Bool {
        do {
            try remove(name)
            return true
        } catch {
            guard case .notFound = error else { throw error }
            return false
        }
    }

    /// Replaces a text file atomically. The new file is always synced before the rename, because a file system may
    /// persist the name before the contents.
    /// - Parameter isDurable: also sync the directory. Otherwise a power failure may bring back the old file.
    package func replace(_ name: String, with text: String, isDurable: Bool) throws(DiskFailure) {
        try replace(name, isDurable: isDurable) { _ in [Bytes(text)] }
    }

    /// Overwrites a part of a file durably, which needs no free space. Returns false if the file does not exist.
    package func overwrite(_ name: String, at offset: Int, with content: Bytes) throws(DiskFailure) -> Bool {
        guard let file = try openIfPresent(name) else { return false }
        defer { close(file) }
        try write(file, at: offset, [content])
        try sync(file)
        return true
    }

    /// Replaces a file atomically. `content` receives the new file, so that the contents can include its inode.
    package func replace(
        _ name: String, isDurable: Bool, content: (File) throws(DiskFailure) -> [Bytes]
    ) throws(DiskFailure) {
        let temporaryName = name + ".new"
        try removeIfPresent(temporaryName)
        let file = try create(temporaryName)
        defer { close(file) }
        try write(file, at: 0, content(file))
        try sync(file)
        try rename(temporaryName, to: name)
        if isDurable { try syncDirectory() }
    }
}
