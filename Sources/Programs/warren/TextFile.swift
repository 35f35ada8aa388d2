import Foundation
import Settings

/// A file that people write. This is the one place where the bytes of such a file become text.
struct TextFile {
    let bytes: Data
    let text: String

    /// - Parameter path: `-` for standard input.
    init(_ path: String, limit: Int = 64 << 20) throws(TextFileFailure) {
        guard let handle = path == "-" ? .standardInput : FileHandle(forReadingAtPath: path),
            let bytes = try? handle.read(upToCount: limit + 1) ?? Data()
        else { throw .unreadable }
        guard bytes.count <= limit else { throw .tooLarge(limit) }
        var status = stat()
        guard path != "-", fstat(handle.fileDescriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            try self.init(piped: bytes)
            return
        }
        // Foundation would resolve `..` and `~` by its own rules, and so read another file.
        guard let resolved = realpath(path, nil) else { throw .unreadable }
        defer { free(resolved) }
        let url = URL(filePath: String(cString: resolved))
        var encoding = String.Encoding.utf8
        try self.init(bytes, try? String(contentsOf: url, usedEncoding: &encoding), or: .unknownEncoding)
    }

    /// Foundation recognizes an encoding only in a regular file.
    init(piped bytes: Data) throws(TextFileFailure) {
        try self.init(bytes, String(data: bytes, encoding: .utf8), or: .pipeIsNotUTF8)
    }

    private init(_ bytes: Data, _ text: String?, or failure: TextFileFailure) throws(TextFileFailure) {
        // UTF-16 without a byte order mark can be valid UTF-8.
        guard let text, !text.utf8.contains(0) else { throw failure }
        (self.bytes, self.text) = (bytes, text)
    }
}
