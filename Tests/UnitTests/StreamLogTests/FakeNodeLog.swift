import Primitives
import StreamLog

/// Writes the data of chunks to segment files as the node log does, and deletes each file after the next one is full.
final class FakeNodeLog {
    private let disk: CrashingDisk
    private let segmentSize: Int
    private var segment: UInt32 = 0
    private var end = 0
    private var file: CrashingDisk.File?

    init(_ disk: CrashingDisk, segmentSize: Int) {
        self.disk = disk
        self.segmentSize = segmentSize
    }

    /// - Parameter padding: the bytes of other records before the data.
    func write(_ chunk: StreamChunk, padding: Int = 8) throws -> LogDataPosition {
        let active = if let file, end < segmentSize { file } else { try beginSegment() }
        let position = end + padding
        end = position + chunk.data.count
        try disk.write(active, at: position, [chunk.data])
        try disk.sync(active)
        return LogDataPosition(segment: segment, position: position)
    }

    private func beginSegment() throws -> CrashingDisk.File {
        segment += 1
        let created = try disk.create(LogSegmentName.name(of: segment))
        try disk.write(created, at: 0, [Bytes([UInt8](repeating: 0, count: segmentSize))])
        disk.close(created)
        disk.syncDirectory()
        if segment > 2 { try? disk.remove(LogSegmentName.name(of: segment - 2)) }
        file = created
        end = 0
        return created
    }

    func retireAll() throws {
        for name in disk.list() where name.hasPrefix(LogSegmentName.prefix) { try disk.remove(name) }
        file = nil
    }
}

extension SharingPolicy {
    /// Shares all chunks of 100 bytes or more, and frees sparse files without delay.
    static var eager: SharingPolicy {
        var policy = SharingPolicy()
        policy.smallestChunk = 100
        policy.initialBytes = 0
        policy.bytesPerLink = 0
        policy.minPercentToLink = 0
        policy.graceSteps = 0
        policy.prefersCompression = false
        return policy
    }
}
