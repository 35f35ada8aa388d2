import Primitives

/// Keeps the most recently used files open. A file is valid until the next call that opens another one.
final class OpenFiles<D: ReadableDisk> {
    private static var limit: Int { 32 }

    let disk: D
    /// Least recently used first.
    private var files: [(name: StreamFileName, file: D.File)] = []

    init(disk: D) { self.disk = disk }

    deinit { for entry in files { disk.close(entry.file) } }

    func file(_ name: StreamFileName) throws(DiskFailure) -> D.File {
        let file: D.File
        if let index = files.lastIndex(where: { $0.name == name }) {
            file = files.remove(at: index).file
        } else {
            file = try disk.open(name.segment)
        }
        keep(file, as: name)
        return file
    }

    func keep(_ file: D.File, as name: StreamFileName) {
        if files.count == Self.limit { disk.close(files.removeFirst().file) }
        files.append((name, file))
    }

    func close(_ name: StreamFileName) {
        if let index = files.lastIndex(where: { $0.name == name }) { disk.close(files.remove(at: index).file) }
    }

    /// Reads `count` bytes, or fewer at the end of the file. A read is tried three times, because its failure counts as
    /// damage.
    func read(_ file: D.File, at position: Int, count: Int) throws(DiskFailure) -> Bytes {
        for _ in 0..<2 {
            if let bytes = try? readOnce(file, at: position, count: count) { return bytes }
        }
        return try readOnce(file, at: position, count: count)
    }

    private func readOnce(_ file: D.File, at position: Int, count: Int) throws(DiskFailure) -> Bytes {
        var writer = ByteWriter(capacity: count)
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
        return writer.take()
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
