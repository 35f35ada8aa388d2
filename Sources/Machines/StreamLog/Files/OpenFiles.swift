import Primitives

/// An LRU cache of open files. A returned file is valid until the next call that opens another one.
final class OpenFiles<D: ReadableDisk> {
    private static var limit: Int { 32 }

    let disk: D
    /// The open files, least recently used first.
    private var files: [(name: StreamFileName, isLink: Bool, file: D.File)] = []

    init(disk: D) { self.disk = disk }

    deinit { for entry in files { disk.close(entry.file) } }

    func file(_ name: StreamFileName) throws(DiskFailure) -> D.File { try file(name, link: nil) }

    /// Opens the log segment that a stream segment links to, if any. The stream segment's own file stays valid.
    func logFile(of name: StreamFileName) throws(DiskFailure) -> D.File? {
        guard let link = name.link else { return nil }
        return try file(name, link: link)
    }

    private func file(_ name: StreamFileName, link: String?) throws(DiskFailure) -> D.File {
        let file: D.File
        let isLink = link != nil
        if let index = files.lastIndex(where: { $0.name == name && $0.isLink == isLink }) {
            file = files.remove(at: index).file
        } else {
            file = try disk.open(link ?? name.segment)
        }
        keep(file, as: name, isLink: isLink)
        return file
    }

    func keep(_ file: D.File, as name: StreamFileName, isLink: Bool = false) {
        if files.count == Self.limit { disk.close(files.removeFirst().file) }
        files.append((name, isLink, file))
    }

    func close(_ name: StreamFileName) {
        while let index = files.lastIndex(where: { $0.name == name }) { disk.close(files.remove(at: index).file) }
    }

    /// Reads `count` bytes, or fewer at the end of the file.
    func read(_ file: D.File, at position: Int, count: Int) throws(DiskFailure) -> Bytes {
        var writer = ByteWriter(capacity: count)
        try read(file, at: position, count: count, into: &writer)
        return writer.take()
    }

    /// Reads with up to three attempts, because the caller treats a failure as damage.
    func read(_ file: D.File, at position: Int, count: Int, into writer: inout ByteWriter) throws(DiskFailure) {
        for _ in 0..<2 {
            guard (try? readOnce(file, at: position, count: count, into: &writer)) == nil else { return }
        }
        try readOnce(file, at: position, count: count, into: &writer)
    }

    private func readOnce(
        _ file: D.File, at position: Int, count: Int, into writer: inout ByteWriter
    ) throws(DiskFailure) {
        var failure: DiskFailure?
        writer.append(maximum: count) { target in
            do throws(DiskFailure) {
                let buffer = UnsafeMutableRawBufferPointer(start: target, count: count)
                return try disk.read(file, at: position, into: buffer)
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw failure }
    }
}

extension DiskFailure {
    var isNotFound: Bool { if case .notFound = self { true } else { false } }

    /// Whether the failure concerns the file's data, unlike a lack of descriptors or memory. The numbers are `EIO`,
    /// `EBADMSG` and `EUCLEAN`; file systems report their own corruption with the last two.
    var isDamage: Bool {
        if case .system(let errno, _, _) = self { [5, 74, 117].contains(errno) } else { isNotFound }
    }
}
