package import Primitives

// Small text files beside the log, which operators can read.
extension FileDisk {
    /// The first `limit` bytes of a text file; nil where there is none.
    package func text(of name: String, limit: Int) throws(DiskFailure) -> String? {
        guard try list().contains(name) else { return nil }
        let file = try open(name)
        defer { close(file) }
        return String(decoding: try readReadable(file, limit: limit).toArray(), as: UTF8.self)
    }

    /// Puts a text file in the place of the one before, all or nothing: a file system may have the new name on its disk
    /// before what the file holds.
    /// - Parameter isDurable: it is there after a power failure, too; otherwise the one before may be.
    package func replace(_ name: String, with text: String, isDurable: Bool) throws(DiskFailure) {
        try replace(name, isDurable: isDurable) { _ in text }
    }

    /// Replaces a text file with one whose text depends on the new file itself.
    func replace(_ name: String, isDurable: Bool, text: (File) throws(DiskFailure) -> String) throws(DiskFailure) {
        let temporaryName = name + ".new"
        if try list().contains(temporaryName) { try remove(temporaryName) }
        let file = try create(temporaryName)
        defer { close(file) }
        try write(file, at: 0, [Bytes(text(file))])
        try sync(file)
        try rename(temporaryName, to: name)
        if isDurable { try syncDirectory() }
    }
}
