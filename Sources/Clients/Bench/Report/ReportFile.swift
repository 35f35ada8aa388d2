import Glibc

package enum ReportFile {
    package static func write(_ text: String, to path: String) throws(BenchError) {
        guard let file = fopen(path, "we") else { throw .fileFailed("cannot write \(path): \(errorText(errno))") }
        let bytes = Array(text.utf8)
        let isWritten = fwrite(bytes, 1, bytes.count, file) == bytes.count
        let failure = errno
        guard fclose(file) == 0 && isWritten else { throw .fileFailed("cannot write \(path): \(errorText(failure))") }
    }

    /// Checks that `write` would succeed, without creating the file.
    ///
    /// - Throws: `fileFailed`.
    package static func checkWritable(_ path: String) throws(BenchError) {
        let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        guard access(path + "/", F_OK) != 0 else { throw .fileFailed("cannot write \(path): it is a directory") }
        if access(path, W_OK) == 0 || errno == ENOENT && access(directory, W_OK) == 0 { return }
        throw .fileFailed("cannot write \(path): \(errorText(errno))")
    }

    /// The first 8 KiB of a file, or nil if it cannot be read. Meant for files in /proc.
    package static func read(_ path: String) -> String? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 8192)
        let count = fread(&bytes, 1, bytes.count, file)
        return String(decoding: bytes[..<count], as: UTF8.self)
    }
}

package func errorText(_ code: Int32) -> String { strerror(code).map { String(cString: $0) } ?? "error \(code)" }
