import Primitives

extension NodeLog {
    /// Adds records to the store of a node that does not run, and stops the log in order. On return they are durable.
    /// - Parameters:
    ///   - disk: must hold a store.
    ///   - randomness: of the salts of a segment, should one be needed.
    ///   - records: makes them of what the store holds; without any the store is opened and closed.
    /// - Throws: also when the disk is full. Then all of the records are in the store, or none.
    package static func amend<R: RandomNumberGenerator>(
        disk: D, randomness: inout R, _ records: (RecoveredStore) -> [LogRecord]
    ) throws(LogStoreFailure) {
        let names = try disking { () throws(DiskFailure) in try disk.list() }
        guard names.contains(StoreIdentity.fileName) else { throw .identityMissing }
        var (log, store) = try open(disk: disk, randomness: &randomness)
        defer { log.close() }
        log.stage(records(store), ticket: 1)
        log.stageAttestation(cleanStop: true)
        while let write = try log.prepareFrame() {
            try disking { () throws(DiskFailure) in
                try disk.write(write.file, at: write.offset, write.parts)
                try disk.sync(write.file)
            }
            _ = log.frameDurable(write)
        }
    }
}
