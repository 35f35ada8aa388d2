import Primitives

// A node that was restored from an outdated backup keeps the old files while it copies current data from its peers.
extension NextStart {
    /// Checks that the disk can hold a fresh copy of the log and streams from the peers, beside the outdated files. If
    /// the disk filled up during the copy, publishers would be blocked on all nodes.
    /// - Throws: `LogStoreFailure.noSpaceToSetAside`.
    static func checkFreeSpace(for files: [String], on disk: FileDisk) throws(LogStoreFailure) {
        let retired = (try? DirectoryIdentity.read(from: disk))?.retired ?? []
        let (needed, free) = try withDiskFailure { () throws(DiskFailure) in
            var needed = 0
            var linkedSegments: Set<UInt32> = []
            for name in files where SegmentName.isStreamFile(name) {
                if let number = SegmentName.linked(by: name), !linkedSegments.insert(number).inserted { continue }
                let file = try disk.open(name)
                defer { disk.close(file) }
                needed += try disk.length(of: file)
            }
            for name in files {
                // Skip segment files that compaction has emptied or that are still being created.
                guard let number = SegmentName.number(in: name), !retired.contains(where: { $0.contains(number) })
                else { continue }
                if !linkedSegments.contains(number) { needed += try bytesHeld(by: name, on: disk) }
            }
            return (needed, try disk.freeBytes())
        }
        guard free >= needed else { throw .noSpaceToSetAside(needed: needed, free: free) }
    }

    /// Returns the length of a segment file, or zero if the segment is prepared but unused.
    private static func bytesHeld(by name: String, on disk: FileDisk) throws(DiskFailure) -> Int {
        let file = try disk.open(name)
        defer { disk.close(file) }
        // A new segment is zeroed after its header, so zeros there mean that nothing was written to it.
        var start = [UInt8](repeating: 0, count: SegmentHeader.clearedSize)
        let count = (try? start.withUnsafeMutableBytes { try disk.read(file, at: 0, into: $0) }) ?? 0
        let isUnused = count == start.count && start[SegmentHeader.size...].allSatisfy { $0 == 0 }
        return isUnused ? 0 : try disk.length(of: file)
    }
}
