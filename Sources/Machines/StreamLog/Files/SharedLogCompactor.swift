import Primitives

/// The progress of freeing disk space in stream files during a disk alarm.
package enum SpaceRecovery: Sendable {
    case finished
    case unfinished
    /// Freeing a file requires a copy for which the disk has no room.
    case lacksRoom
}

/// Frees *sparse* log segments: files that the node log has retired and that streams still link to, but hardly use. It
/// copies the data in use to ordinary stream segments.
final class SharedLogCompactor<D: Disk> {
    /// The number of sparse files that may wait for their grace period. Any more are freed at once.
    private static var maxWaitingFiles: Int { 4 }

    private struct FileID: Hashable {
        let number: UInt32
        /// The link's name, if copying the data directory has turned each hard link into a separate file.
        var name: String?
    }

    /// A log segment and the stream segments that link to it.
    private struct SharedFile {
        let id: FileID
        var users: [StoredSegment] = []
        var usedBytes = 0
        var size = 0
    }

    private let disk: D
    private let reader: SegmentReader<D>
    private let writer: SegmentWriter<D>
    private let policy: SharingPolicy
    private var stepsWaited: [FileID: Int] = [:]
    /// The streams in which copying has found damage that has not been reported yet.
    var damaged: Set<GroupID> = []
    private(set) var copiedSegments: UInt64 = 0
    private var lacksRoom = false

    init(disk: D, reader: SegmentReader<D>, writer: SegmentWriter<D>, policy: SharingPolicy) {
        self.disk = disk
        self.reader = reader
        self.writer = writer
        self.policy = policy
    }

    /// Frees at most two files. A failure loses nothing, and a later call tries again.
    ///
    /// - Parameters:
    ///   - unopened: the files of streams whose use of log segments is not known yet.
    ///   - isStep: whether the call counts towards `SharingPolicy.graceSteps`.
    /// - isUrgent: also frees files with less waste, and skips the grace period.
    @discardableResult
    func run(
        _ streams: [GroupID: StoredStream], unopened: [GroupID: [StreamFileName]], isStep: Bool, isUrgent: Bool = false
    ) -> SpaceRecovery {
        if isUrgent { measureLogFiles(of: streams) }
        let sparseLogFiles = sparseFiles(
            of: streams, except: Set(unopened.values.joined().compactMap(\.logSegment)),
            percent: isUrgent ? policy.minPercentInUseDuringAlarm : policy.minPercentInUse)
        let step = isStep ? 1 : 0
        stepsWaited = Dictionary(
            uniqueKeysWithValues: sparseLogFiles.map { ($0.id, stepsWaited[$0.id, default: 0] + step) })
        let copiedBefore = copiedSegments
        lacksRoom = false
        var attempts = 0
        for file in sparseLogFiles where attempts < 2 && !lacksRoom {
            let isDue = isUrgent || stepsWaited[file.id, default: 0] > policy.graceSteps
            guard isDue || sparseLogFiles.count - attempts > Self.maxWaitingFiles else { continue }
            for segment in file.users { try? segment.stream.refresh(using: reader) }
            let rangesBefore = file.users.map { ($0.stream, $0.stream.inventory.ranges) }
            if file.users.allSatisfy(isReplaceable) {
                attempts += 1
                stepsWaited[file.id] = nil
                for segment in file.users { guard replace(segment) else { break } }
            }
            for (stream, ranges) in rangesBefore {
                try? stream.refresh(using: reader)
                if stream.inventory.ranges != ranges { damaged.insert(stream.group) }
            }
        }
        return lacksRoom ? .lacksRoom : copiedSegments > copiedBefore ? .unfinished : .finished
    }

    /// Refreshes the sizes of linked log segments, which can grow after linking if the log has no prepared segment.
    private func measureLogFiles(of streams: [GroupID: StoredStream]) {
        for segment in streams.sorted(by: { $0.key < $1.key }).flatMap(\.value.segments) {
            guard let log = try? reader.files.logFile(of: segment.name) else { continue }
            segment.logFileSize = (try? disk.length(of: log)) ?? segment.logFileSize
        }
    }

    /// Returns the files that are worth freeing, the cheapest first.
    private func sparseFiles(of streams: [GroupID: StoredStream], except excludedSegments: Set<UInt32>, percent: Int)
        -> [SharedFile]
    {
        var users: [UInt32: [StoredSegment]] = [:]
        for segment in streams.values.flatMap(\.segments) {
            guard let number = segment.name.logSegment, !excludedSegments.contains(number) else { continue }
            users[number, default: []].append(segment)
        }
        var files: [FileID: SharedFile] = [:]
        for (number, segments) in users {
            for segment in segments {
                var id = FileID(number: number)
                if segments.count > 1, let link = segment.name.link, (try? disk.linkCount(of: link)) == 1 {
                    id.name = link
                }
                var file = files.removeValue(forKey: id) ?? SharedFile(id: id)
                file.users.append(segment)
                file.usedBytes += segment.sharedBytes
                file.size = max(file.size, segment.logFileSize)
                files[id] = file
            }
        }
        var sparseLogFiles = files.values.filter { 100 * $0.usedBytes <= percent * $0.size }
        sparseLogFiles.removeAll { disk.hasLogSegment($0.id.number) }
        for index in sparseLogFiles.indices {
            sparseLogFiles[index].users.sort { ($0.name.group, $0.name.sequence) < ($1.name.group, $1.name.sequence) }
        }
        return sparseLogFiles.sorted {
            ($0.usedBytes, $0.id.number, $0.id.name ?? "") < ($1.usedBytes, $1.id.number, $1.id.name ?? "")
        }
    }

    /// Whether all of a segment's records are readable. A damaged segment is kept until it is repaired, because the
    /// read error may be transient and this may be the last copy. `upperBound` also covers any unreadable part.
    private func isReplaceable(_ segment: StoredSegment) -> Bool {
        let stream = segment.stream
        guard (try? stream.refresh(using: reader)) != nil else { return false }
        let start = max(segment.name.firstOffset, stream.trimOffset)
        return stream.inventory.firstGap(in: start..<max(start, segment.upperBound)) == nil
    }

    /// Copies a segment, and deletes it once the copy is durable. Returns whether that has succeeded.
    private func replace(_ segment: StoredSegment) -> Bool {
        let stream = segment.stream
        let firstCopy = stream.nextSequence
        var isCopied = true
        do {
            try copy(segment)
        } catch {
            (isCopied, lacksRoom) = (false, error == .noSpace)
        }
        guard isCopied, isReplaceable(segment) else {
            try? writer.delete(from: stream) { $0.name.sequence >= firstCopy }
            return false
        }
        guard (try? writer.delete(from: stream) { $0 === segment }) != nil else { return false }
        copiedSegments += 1
        return true
    }

    private func copy(_ segment: StoredSegment) throws(DiskFailure) {
        invariant(segment.stream.copyTail == nil, "a copy starts a new segment, so that a failed one can be deleted")
        let stream = segment.stream
        stream.close(segment)
        defer { stream.copyTail = nil }
        for span in try reader.spans(of: segment) {
            guard let part = segment.readablePart(of: span), let chunks = try reader.chunks(in: part, of: segment)
            else { continue }
            try writer.write(chunks, to: stream, tail: \.copyTail, limits: SegmentLimits(bytes: .max))
        }
        // Close the copy first, because a sync writes the index only for a closed segment.
        stream.copyTail = nil
        try writer.sync(stream)
    }
}

extension ReadableDisk {
    /// Whether the node log still has this segment under its own name.
    fileprivate func hasLogSegment(_ number: UInt32) -> Bool {
        guard let file = try? open(LogSegmentName.name(of: number)) else { return false }
        close(file)
        return true
    }
}
