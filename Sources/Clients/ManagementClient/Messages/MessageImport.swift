import Foundation
import ManagementFormat
import Topology

/// Reads a file of messages twice: first to check all of them, and then to store them.
///
/// Messages are numbered by their position in the file, so a repeat with the same ID and file stores none twice.
package struct MessageImport: Sendable {
    private static let readSize = 256 << 10
    private static let batchLimit = 1_000
    private static let noteLimit = 20

    private let input: FileHandle
    private let id: UInt64

    /// - Parameter path: a file, or `-` for standard input. A pipe is first copied to a temporary file.
    package init(path: String, id: UInt64) throws {
        let descriptor = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY)
        var status = stat()
        guard descriptor >= 0, fstat(descriptor, &status) == 0 else {
            throw MessageFileFailure(code: errno, "\(path) cannot be read")
        }
        let file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
        let type = status.st_mode & S_IFMT
        guard type != S_IFDIR else { throw MessageFileFailure(code: EISDIR, "\(path) cannot be read") }
        input = type == S_IFREG && path != "-" ? file : try Self.copy(file)
        self.id = id
    }

    private static func copy(_ pipe: FileHandle) throws -> FileHandle {
        // Only the handle is kept, so the copy has no name and disappears with the process.
        let copy = try PartialFile(for: NSTemporaryDirectory() + "/warren-import").handle
        while let part = try pipe.read(upToCount: readSize), !part.isEmpty { try copy.write(contentsOf: part) }
        return copy
    }

    /// Validates every message on the node without storing it. Returns their number, and notes about ignored fields.
    package func check(_ queue: QueueMessages, progress: (Int) -> Void) async throws -> (count: Int, notes: [String]) {
        var notes: Set<String> = []
        let count = try await forEachBatch { batch, precedingCount in
            for record in batch {
                do throws(JSONProblem) {
                    _ = try JSONText.value(inBytes: record.text)
                } catch {
                    throw MessageFileFailure(line: record.line + error.line - 1, error.reason)
                }
            }
            for note in try await check(batch, queue) where notes.count < Self.noteLimit { notes.insert(note.text) }
            progress(precedingCount + batch.count)
        }
        return (count, notes.sorted())
    }

    /// Stores the messages, and returns their number.
    package func store(_ queue: QueueMessages, progress: (Int) -> Void) async throws -> Int {
        let id = try idForContents()
        return try await forEachBatch { batch, precedingCount in
            let answer = try await queue.importBatch(request(batch, id: id, first: precedingCount + 1, isDryRun: false))
            guard answer["messages"]?.integer == Int64(batch.count) else {
                throw ManagementFailure.malformed("\(answer) for \(batch.count) messages")
            }
            progress(precedingCount + batch.count)
        }
    }

    /// Mixes a hash of the file into the ID. Otherwise the queue would discard another file's messages as repeats.
    private func idForContents() throws -> UInt64 {
        try input.seek(toOffset: 0)
        var combinedHash = id
        while let part = try input.read(upToCount: Self.readSize), !part.isEmpty {
            try Task.checkCancellation()
            let hash = part.withUnsafeBytes { StableHash.hash($0) }
            combinedHash = [combinedHash.littleEndian, hash.littleEndian].withUnsafeBytes { StableHash.hash($0) }
        }
        return combinedHash
    }

    /// Bisects a refused batch to find the invalid message, because the node knows only the first message's line.
    ///
    /// - Returns: the node's notes.
    @discardableResult
    private func check(_ batch: ArraySlice<MessageRecord>, _ queue: QueueMessages) async throws -> [JSON] {
        guard let line = batch.first?.line else { return [] }
        do {
            let body = request(batch, id: id, first: line, isDryRun: true)
            return try await queue.importBatch(body)["notes"]?.array ?? []
        } catch {
            guard case .refused(let status, let reason) = error, status == 400 || status == 413,
                !error.lacksSingleMessages
            else { throw error }
            guard batch.count > 1 else {
                throw reason.hasPrefix("line ") ? MessageFileFailure(reason) : MessageFileFailure(line: line, reason)
            }
            try await check(batch.prefix(batch.count / 2), queue)
            try await check(batch.dropFirst(batch.count / 2), queue)
            throw error
        }
    }

    private func request(_ batch: ArraySlice<MessageRecord>, id: UInt64, first: Int, isDryRun: Bool) -> [UInt8] {
        var body = Array(#"{"id":"\#(id)","first":\#(first),"dry_run":\#(isDryRun),"messages":["#.utf8)
        for (index, record) in batch.enumerated() {
            if index > 0 { body.append(UInt8(ascii: ",")) }
            body += record.text
        }
        return body + "]}".utf8
    }

    /// Calls `body` with each batch and the number of messages before it, and returns the number of all messages.
    private func forEachBatch(_ body: (ArraySlice<MessageRecord>, Int) async throws -> Void) async throws -> Int {
        try input.seek(toOffset: 0)
        var splitter = MessageSplitter(sizeLimit: HTTPExchange.responseSizeLimit)
        var count = 0
        while let part = try input.read(upToCount: Self.readSize), !part.isEmpty {
            try Task.checkCancellation()
            var records = try splitter.add([UInt8](part))[...]
            while !records.isEmpty {
                let batch = records.prefix(Self.batchLimit)
                try await body(batch, count)
                count += batch.count
                records = records.dropFirst(batch.count)
            }
        }
        try splitter.finish()
        return count
    }
}
