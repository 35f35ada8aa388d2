import Primitives

/// The position of a chunk's data in the node's write-ahead log, where it is already durable.
package struct LogDataPosition: Hashable, Sendable {
    let segment: UInt32
    let position: Int

    package init(segment: UInt32, position: Int) {
        self.segment = segment
        self.position = position
    }
}

/// The thresholds for log sharing, in which a stream hard-links a segment of the node log instead of copying its data.
package struct SharingPolicy: Sendable {
    /// Smaller chunks are copied, because each reference costs a read.
    package var smallestChunk = 2 << 10
    /// A stream copies this many bytes after a start before it links, so that a small stream pins no log segment.
    package var initialBytes = 4 << 20
    /// The minimum bytes that a stream must have in a log segment, because each link costs three files and a sync.
    package var bytesPerLink = 1 << 20
    /// The percentage of the recent log that one stream must fill, so that trimming that stream frees the linked file.
    package var minPercentToLink = 90
    /// The percentage of a linked log segment that must be in use. Below it, streams copy their data and unlink it.
    package var minPercentInUse = 50
    package var minPercentInUseDuringAlarm = 80
    /// For how many scrub steps a mostly unused file is left alone, because retention may be about to free it.
    package var graceSteps = 5
    /// Whether compressible data is copied instead of linked, because the compressed copy takes less space.
    package var prefersCompression = true

    package init() {}
}

/// One stream's state for `LogSharing`.
struct SharingState {
    fileprivate var offeredBytes = 0
    fileprivate var blocksUntilCompressionTest = 0
    fileprivate var isCompressible = false
    var unlinkableSegment: UInt32?
}

/// Decides which blocks of a stream refer to their data in the node log, instead of holding a copy.
struct LogSharing {
    /// One in this many blocks is compressed as a test of whether the stream's data is compressible.
    private static let probeInterval = 32
    private static let trackedSegmentLimit = 4

    /// How many bytes each stream has in one log segment.
    private struct Usage {
        let segment: UInt32
        var positions: Range<Int>
        var bytes: [GroupID: Int] = [:]
    }

    let policy: SharingPolicy
    private var usages: [Usage] = []

    init(_ policy: SharingPolicy) { self.policy = policy }

    /// Records a block, and returns whether it should refer to the log.
    mutating func admits(_ block: SharedBlock, of stream: StoredStream, limits: SegmentLimits) -> Bool {
        let size = block.sharedBytes
        let segment = block.first.place.segment
        guard 2 * size >= block.dataBytes, limits.bytes >= policy.bytesPerLink,
            stream.sharing.unlinkableSegment != segment
        else { return false }
        stream.sharing.offeredBytes += size
        guard stream.sharing.offeredBytes > policy.initialBytes, !isDataCompressible(block, &stream.sharing) else {
            return false
        }
        record(size, at: block.first.place, of: stream.group)
        if stream.tail?.name.logSegment == segment { return true }
        return usages.contains { usage in
            guard usage.segment == segment || usage.segment &+ 1 == segment else { return false }
            let bytes = usage.bytes[stream.group, default: 0]
            return bytes >= policy.bytesPerLink && 100 * bytes >= policy.minPercentToLink * usage.positions.count
        }
    }

    private mutating func record(_ size: Int, at logPosition: LogDataPosition, of group: GroupID) {
        let end = logPosition.position + size
        let index = usages.firstIndex { $0.segment == logPosition.segment }
        var usage = index.map { usages.remove(at: $0) } ?? Usage(segment: logPosition.segment, positions: end..<end)
        usage.bytes[group, default: 0] += size
        usage.positions = min(usage.positions.lowerBound, logPosition.position)..<max(usage.positions.upperBound, end)
        if usages.count == Self.trackedSegmentLimit { usages.removeFirst() }
        usages.append(usage)
    }

    private func isDataCompressible(_ block: SharedBlock, _ state: inout SharingState) -> Bool {
        guard policy.prefersCompression else { return false }
        if state.blocksUntilCompressionTest == 0 {
            var sample = ByteWriter(capacity: min(block.dataBytes, BlockEncoder.targetSize))
            for chunk in block.chunks { sample.write(chunk.data[0..<min(chunk.data.count, BlockEncoder.targetSize)]) }
            var compressor = BlockCompressor()
            state.isCompressible = sample.take().withUnsafeBytes { compressor.compress($0) } != nil
            state.blocksUntilCompressionTest = Self.probeInterval
        }
        state.blocksUntilCompressionTest -= 1
        return state.isCompressible
    }
}
