import Primitives

extension NodeLog {
    /// Appends records to the log of a stopped node and shuts the log down cleanly. They are durable on return.
    /// - Parameters:
    ///   - disk: An existing data directory.
    ///   - randomness: The source of salts, in case a new segment is needed.
    ///   - records: Builds the records from the recovered state. With none, the log is only opened and closed.
    /// - Throws: On any failure, including a full disk. A full disk leaves either all of the records stored or none.
    package static func amend<R: RandomNumberGenerator>(
        disk: D, randomness: inout R, _ records: (RecoveredDirectory) -> [LogRecord]
    ) throws(LogStoreFailure) {
        let names = try withDiskFailure { () throws(DiskFailure) in try disk.list() }
        guard names.contains(DirectoryIdentity.fileName) else { throw .identityMissing }
        var (log, recovered) = try open(disk: disk, randomness: &randomness)
        defer { log.close() }
        log.stage(records(recovered), ticket: 1)
        log.stageSyncMarker(cleanStop: true)
        while let write = try log.prepareFrame() {
            try withDiskFailure { () throws(DiskFailure) in
                try disk.write(write.file, at: write.offset, write.parts)
                try disk.sync(write.file)
            }
            _ = log.frameDurable(write)
        }
    }
}
