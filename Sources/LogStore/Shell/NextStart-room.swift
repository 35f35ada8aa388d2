import Primitives

// What is set aside stays on the disk while the node gets the same again from the others.
extension NextStart {
    /// Checks that there is room for a second copy of the log and the streams. A disk that filled up on the way would
    /// block the publishers of all nodes.
    /// - Throws: `LogStoreFailure.noRoomToSetAside`.
    static func lookForRoom(for files: [String], on disk: FileDisk) throws(LogStoreFailure) {
        let retired = (try? StoreIdentity.read(from: disk))?.retired ?? []
        let (needed, free) = try disking { () throws(DiskFailure) in
            var needed = 0
            for name in files where SegmentName.isStreamFile(name) {
                let file = try disk.open(name)
                defer { disk.close(file) }
                needed += try disk.length(of: file)
            }
            for name in files {
                // Files that are being prepared or were emptied hold nothing.
                guard let number = SegmentName.number(in: name), !retired.contains(where: { $0.contains(number) })
                else { continue }
                needed += try bytesHeld(by: name, on: disk)
            }
            return (needed, try disk.freeBytes())
        }
        guard free >= needed else { throw .noRoomToSetAside(needed: needed, free: free) }
    }

    /// The length of a segment; zero when it was only made ready for later.
    private static func bytesHeld(by name: String, on disk: FileDisk) throws(DiskFailure) -> Int {
        let file = try disk.open(name)
        defer { disk.close(file) }
        // Frames follow each other from the beginning, and their place is cleared first.
        var start = [UInt8](repeating: 0, count: SegmentHeader.clearedSize)
        let count = (try? start.withUnsafeMutableBytes { try disk.read(file, at: 0, into: $0) }) ?? 0
        let isSpare = count == start.count && start[SegmentHeader.size...].allSatisfy { $0 == 0 }
        return isSpare ? 0 : try disk.length(of: file)
    }
}
