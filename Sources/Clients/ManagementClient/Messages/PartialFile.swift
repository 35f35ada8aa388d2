import Foundation

/// A temporary file that only its owner can read. `finish` renames it to its target; otherwise it is deleted.
package final class PartialFile {
    private let target: String
    private let path: String
    let handle: FileHandle

    package init(for name: String) throws {
        let target = try BackupFile.target(name)
        var template = Array("\(target).partial-XXXXXX".utf8CString)
        let descriptor = mkstemp(&template)
        guard descriptor >= 0 else { throw MessageFileFailure(code: errno, "\(name) cannot be written") }
        self.target = target
        path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        handle = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    }

    deinit { unlink(path) }

    package func append(_ text: String) throws(MessageFileFailure) {
        do {
            try handle.write(contentsOf: Data(text.utf8))
        } catch {
            throw MessageFileFailure("\(target) cannot be written: \(error.systemText)")
        }
    }

    /// Syncs the file, and replaces any file that has its name.
    package func finish() throws {
        guard fsync(handle.fileDescriptor) == 0 else {
            throw MessageFileFailure(code: errno, "\(target) cannot be written")
        }
        try BackupFile.move(path, to: target)
    }
}

extension MessageFileFailure {
    init(code: Int32, _ problem: String) { self.init("\(problem): \(String(cString: strerror(code)))") }
}
