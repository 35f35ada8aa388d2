import ManagementFormat
import Primitives
import StreamLog

/// Writes a stream, or the history of a queue, to a backup, and restores histories.
struct StreamBackup {
    private let queue: QualifiedQueue
    private let client: ManagementClient

    private struct WriteProgress {
        var end: UInt64 = 0
        var messages: UInt64 = 0
        /// The time of the newest chunk; nil before the first.
        var time: WallTime?
        var losses: [(offsets: Range<UInt64>, kind: StreamBackupPart.Loss)] = []
    }

    init(_ queue: QualifiedQueue, client: ManagementClient) {
        self.queue = queue
        self.client = client
    }

    // MARK: Writing

    /// - Returns: the number of messages; nil if the stream was deleted.
    func writeStream(to file: inout BackupFile, _ summary: inout BackupSummary) async throws -> UInt64? {
        let start = file.offset
        do {
            try file.append(.queue(vhost: queue.vhost, name: queue.name))
            let progress = try await write(to: &file, as: BackupSection.chunks)
            try file.require(version: 2)
            report(progress, of: "\(queue)", in: &summary)
            return progress.messages
        } catch ManagementFailure.refused(status: 404, _) {
            try file.truncate(to: start)
            return nil
        }
    }

    /// Writes the history after the queue's messages. The history is omitted if the cluster cannot read it.
    func writeHistory(to file: inout BackupFile, _ summary: inout BackupSummary) async throws {
        let start = file.offset
        do {
            let progress = try await write(to: &file, as: BackupSection.history)
            try file.require(version: 3)
            report(progress, of: "the history of \(queue)", in: &summary)
            summary.historyMessages += progress.messages
        } catch ManagementFailure.refused(let status, _) where status == 400 || status == 404 {
            try file.truncate(to: start)
            if status == 400 {
                summary.omissions.append("the history of \(queue) was not saved: \(Self.historyUnavailableReason)")
            }
        }
    }

    private static let historyUnavailableReason = "its policy no longer applies"

    /// Writes the messages that the stream has now, and then its stored offsets and publisher sequences.
    private func write(to file: inout BackupFile, as section: (Bytes) -> BackupSection) async throws -> WriteProgress {
        let last = try await part(from: nil)
        let start = file.offset
        let end = last.offsets.upperBound
        var progress = WriteProgress()
        while progress.end < end {
            let part = try await part(from: progress.end)
            guard part.offsets.upperBound > progress.end else {
                throw BackupFailure(description: "\(queue) was declared again during the backup")
            }
            if part.offsets.lowerBound != progress.end {
                // Retention has removed messages that were not yet copied. Start again, so that the backup has no gap.
                try file.truncate(to: start)
                progress = WriteProgress()
            }
            progress.end = part.offsets.upperBound
            // Later chunks are omitted, because the saved publisher sequences do not cover them.
            var chunks = Array(part.chunks.prefix { $0.firstOffset < end })
            if let kind = part.loss, !chunks.isEmpty {
                let offsets = part.offsets.clamped(to: 0..<end)
                progress.losses.append((offsets, kind))
                chunks = progress.time.map { [StreamChunk(gap: offsets, time: $0)] } ?? []
            }
            guard let newestChunk = chunks.last else { continue }
            let partToWrite = StreamBackupPart(chunks, orAt: end)
            if partToWrite.hasGaps { try file.require(version: 3) }
            try file.append(section(partToWrite.encoded))
            progress.messages += UInt64(partToWrite.messageCount)
            progress.time = newestChunk.time
        }
        try file.append(section(last.encoded))
        return progress
    }

    private func part(from offset: UInt64?) async throws -> StreamBackupPart {
        let bytes = Bytes(try await client.retrying { try await client.chunks(of: queue.path, from: offset) })
        guard let part = try? StreamBackupPart(decoding: bytes) else {
            throw ManagementFailure.malformed("no stream part")
        }
        return part
    }

    private func report(_ progress: WriteProgress, of subject: String, in summary: inout BackupSummary) {
        for (offsets, kind) in progress.losses {
            let reason = kind == .missing ? "no running replica had them" : "they were given up"
            summary.omissions.append(
                "the backup lacks offsets \(offsets.lowerBound) to \(offsets.upperBound - 1) of \(subject): \(reason)")
            if kind == .missing { summary.lacksMessages = true }
        }
    }

    // MARK: Restoring

    /// Restores the histories of a backup whose definitions have been imported. A history that has other messages
    /// already stays as it is, because the queue's own messages matter more.
    static func restoreHistories(
        from path: String, client: ManagementClient, _ summary: inout BackupSummary
    ) async throws {
        var file = try BackupFile(reading: path)
        // Nil after the queue has refused its history.
        var currentHistory: StreamBackup?
        var isFirst = true
        while let section = try file.next() {
            if case .queue(let vhost, let name) = section {
                currentHistory = StreamBackup(QualifiedQueue(vhost: vhost, name: name), client: client)
                isFirst = true
            }
            guard case .history(let bytes) = section, let history = currentHistory else { continue }
            let part = try StreamBackupPart(decoding: bytes)
            do {
                if isFirst { try await history.beginCopy(at: part.offsets.lowerBound) }
                try await history.copy(part)
                isFirst = false
                summary.historyMessages += UInt64(part.messageCount)
            } catch ManagementFailure.refused(let status, let reason) where [400, 404, 405, 409].contains(status) {
                let reason = status == 409 ? "it has other messages" : status == 400 ? reason : historyUnavailableReason
                summary.omissions.append("the history of \(history.queue) was not restored: \(reason)")
                currentHistory = nil
            }
        }
    }

    private func beginCopy(at offset: UInt64) async throws {
        // A history that an earlier restore has filled may have recorded the backup's newer messages itself.
        let state = try await client.retrying { try await client.get(queue.path + ["copy"]) }
        guard state["mixed"] != true else { throw ManagementFailure.refused(status: 409, reason: "") }
        if offset > 0 { try await copy(StreamBackupPart([StreamChunk(gap: 0..<offset, time: .zero)], orAt: 0)) }
    }

    private func copy(_ part: StreamBackupPart) async throws {
        try await client.retrying { try await client.send(part, to: queue.path + ["copy"]) }
    }
}
