package import Primitives

/// Records that a log entry has added to a stream.
package struct StreamAppend: Sendable {
    /// Where the messages lie in their log entry.
    package enum Source: Sendable {
        /// A range of the entry's bodies. `chunk` lacks only its data.
        case bodies(Range<Int>)
        /// A range of the entry's bodies that holds an LZ4 block. It expands to `size` bytes, of which the last `kept`
        /// are the data.
        case compressed(Range<Int>, size: Int, kept: Int)
        /// The numbers of a queue's messages within the entry. `chunk` lacks its data and lengths.
        case messages(Range<Int>)
    }

    package var chunk: StreamChunk
    package let index: LogIndex
    package var source: Source

    /// Returns the chunk's data from the bodies of its entry; nil for `messages`.
    package func data(in bodies: Bytes) -> Bytes? {
        switch source {
        case .bodies(let range): bodies[range]
        case .compressed(let range, let size, let keptBytes):
            BlockCompressor.expand(bodies[range], to: size).map { $0[size - keptBytes..<size] }
        case .messages: nil
        }
    }
}

/// The replicated state of a stream, or of a queue's archive (message history). It holds no messages, so its size does
/// not depend on the stream's length. Each replica copies the messages from the log to its `StreamStorage`.
package struct StreamState: Sendable {
    package enum Role: UInt8, Sendable {
        case stream = 0
        /// The acknowledged messages of a queue are appended.
        case history = 1
        /// The queue no longer archives messages. The records stay until the leader trims them, and the offsets
        /// continue if archiving is turned on again.
        case formerHistory = 2
    }

    /// From this state machine version on, a full table of stored offsets evicts those of trimmed records first.
    private static let obsoleteOffsetEvictionVersion: UInt32 = 6
    private static let givenUpRangeLimit = 65_536
    /// A bit in a snapshot's role byte, which says that `givenUp` follows.
    private static let givenUpFlag: UInt8 = 0x80
    /// From this state machine version on, chunks are stamped by the cluster's clock instead of the queue's time.
    private static let clusterTimeVersion: UInt32 = 9
    /// A bit in a snapshot's role byte, which says that `newestTime` follows.
    private static let newestTimeFlag: UInt8 = 0x40
    static let storedOffsetLimit = 65_536
    /// The first byte of the snapshot section that only a stream with a copy or a gap has.
    private static let copyMarker: UInt8 = 0x43

    package private(set) var role: Role
    /// The oldest record that is kept; equal to `nextOffset` if there is none.
    package private(set) var firstOffset: UInt64
    package private(set) var nextOffset: UInt64
    private var lastChunkOffset: UInt64
    /// The offset that a restore from a backup has reached. The restore cannot continue once a client has published.
    private var restoredOffset: UInt64?
    package private(set) var storedOffsets = NamedNumbers(limit: StreamState.storedOffsetLimit)
    /// The highest publishing ID of each reference.
    package private(set) var sequences = NamedNumbers(limit: 4_096)
    package private(set) var groups = ConsumerGroups()
    /// The offsets whose records an operator has given up as lost. Readers skip them, and no replica fetches them.
    package private(set) var givenUp = OffsetRanges()
    package private(set) var copying: StreamCopy?
    /// The widest range of offsets without messages. Only this one is tracked, to keep the state's size bounded.
    private var widestGap: Range<UInt64> = 0..<0
    /// No chunk has a later time. Nil before `clusterTimeVersion`.
    private var newestTime: WallTime?

    /// The current entry's appends, in order. This and the next five properties are not replicated.
    package private(set) var appended: [StreamAppend] = []
    /// Messages that were dropped as duplicates since this process started.
    package private(set) var duplicateCount: UInt64 = 0
    /// The offsets that the current `publish` has left without messages.
    private var skippedCount: UInt64 = 0
    private var time = WallTime.zero
    private var epoch: UInt64 = 0
    private var evictsObsoleteOffsetsFirst = false

    package init(role: Role, initialOffset: UInt64 = 0) {
        self.role = role
        firstOffset = initialOffset
        nextOffset = initialOffset
        lastChunkOffset = initialOffset
    }

    package var status: StreamStatus {
        StreamStatus(
            firstOffset: firstOffset, nextOffset: nextOffset, lastChunkOffset: max(firstOffset, lastChunkOffset))
    }

    /// The number of messages. Gaps other than the widest count too, so the result is capped to prevent overflow.
    package var messageCount: UInt64 {
        min(nextOffset - firstOffset - UInt64(widestGap.clamped(to: firstOffset..<nextOffset).count), 1 << 40)
    }

    package var approximateSnapshotSize: Int {
        64 + 32 * (storedOffsets.count + sequences.count + groups.memberCount + (copying?.storedOffsets.count ?? 0))
    }

    // MARK: Applying

    /// Starts the next log entry.
    ///
    /// - Parameters:
    ///   - lead: the milliseconds by which the queue's `time` is ahead of the cluster's clock.
    ///   - version: the machine version of the queue.
    package mutating func begin(time: WallTime, lead: UInt64 = 0, term: Term, version: UInt32 = 1) {
        precondition(firstOffset <= nextOffset, "the stream starts after its end")
        evictsObsoleteOffsetsFirst = version >= StreamState.obsoleteOffsetEvictionVersion
        appended.removeAll(keepingCapacity: appended.capacity <= 16)
        setTime(time, lead: lead, version: version)
        epoch = term.rawValue
    }

    /// Sets the time of the next chunks. It never precedes an earlier chunk's, because the files are searched by time.
    package mutating func setTime(_ queueTime: WallTime, lead: UInt64, version: UInt32) {
        if newestTime == nil && version >= StreamState.clusterTimeVersion {
            newestTime = firstOffset == nextOffset ? .zero : queueTime
        }
        time = max(WallTime(milliseconds: queueTime.milliseconds - lead), newestTime ?? .zero)
    }

    /// Appends `count` published bodies of equal length, which start at `start` in the entry's bodies.
    ///
    /// - Returns: the number of new records.
    package mutating func publish(count: Int, length: Int, at start: Int, of entry: Entry) -> UInt64 {
        let startOffset = nextOffset
        let bodies = entry.bodies
        skippedCount = 0
        bodies.withUnsafeBytes { buffer in
            for ordinal in 0..<count {
                let range = start + ordinal * length..<start + (ordinal + 1) * length
                if StreamBatch.isBatch(UnsafeRawBufferPointer(rebasing: buffer[range])) {
                    appendBatch(bodies[range], endingAt: range.upperBound, of: entry.index)
                } else if let origin = RestoredChunk.origin(of: UnsafeRawBufferPointer(rebasing: buffer[range])) {
                    guard var chunk = RestoredChunk.chunk(in: bodies[range]) else { continue }
                    let source = StreamAppend.Source.bodies(range.upperBound - chunk.data.count..<range.upperBound)
                    // Clamp a future time, so that it is not later than that of the next published message.
                    chunk.data = Bytes()
                    chunk.filter = chunk.filter.compacted()
                    chunk.time = min(chunk.time, time)
                    switch origin {
                    case .backup: appendRestored(chunk, entry.index, source)
                    case .copy: appendCopied(chunk, entry.index, source)
                    }
                } else {
                    appendEnvelope(at: range, of: entry.index)
                }
            }
        }
        return nextOffset - startOffset - skippedCount
    }

    private mutating func appendEnvelope(at range: Range<Int>, of index: LogIndex) {
        let last = appended.count - 1
        guard last >= 0, appended[last].chunk.format == .envelopes, case .bodies(let lastRange) = appended[last].source,
            lastRange.upperBound == range.lowerBound, nextOffset < StreamChunk.offsetLimit,
            restoredOffset != nextOffset,
            copying?.hasClientRecords != false, appended[last].chunk.entryCount < Int(UInt16.max)
        else { return append(StreamChunk(envelopes: Bytes(), lengths: [UInt32(range.count)]), index, .bodies(range)) }
        appended[last].source = .bodies(lastRange.lowerBound..<range.upperBound)
        appended[last].chunk.lengths.append(UInt32(range.count))
        appended[last].chunk.entryCount += 1
        appended[last].chunk.recordCount += 1
        nextOffset += 1
    }

    /// A malformed batch is ignored, identically on every replica. No gateway writes one.
    private mutating func appendBatch(_ body: Bytes, endingAt end: Int, of index: LogIndex) {
        guard let batch = try? DecodedBatch(body) else { return }
        var chunk = batch.chunk
        var keptBytes = batch.expandedSize ?? chunk.data.count
        if !batch.reference.isEmpty {
            let lastID = batch.id(of: chunk.entryCount - 1)
            if let highestID = sequences[batch.reference], batch.id(of: 0) <= highestID {
                guard lastID > highestID else {
                    duplicateCount += UInt64(chunk.recordCount)
                    return
                }
                if let size = batch.expandedSize {
                    guard let data = BlockCompressor.expand(chunk.data, to: size) else { return }
                    chunk.data = data
                }
                chunk = chunk.dropping { entry, _ in batch.id(of: entry) <= highestID }
                keptBytes = chunk.data.count
                duplicateCount += UInt64(batch.chunk.recordCount - chunk.recordCount)
            }
            sequences.set(batch.reference, to: lastID)
        }
        chunk.data = Bytes()
        guard let size = batch.expandedSize else { return append(chunk, index, .bodies(end - keptBytes..<end)) }
        append(chunk, index, .compressed(end - batch.chunk.data.count..<end, size: size, kept: keptBytes))
    }

    /// Ignores a chunk that does not continue the restore, so that a repeated request stores nothing twice.
    private mutating func appendRestored(_ chunk: StreamChunk, _ index: LogIndex, _ source: StreamAppend.Source) {
        guard chunk.firstOffset == nextOffset, restoredOffset == nextOffset else { return }
        appendChunk(chunk, at: chunk.time, index, source)
        restoredOffset = nextOffset
    }

    /// Appends envelopes of this or an earlier entry. Consecutive ones share a chunk.
    package mutating func publish(_ ordinals: Range<Int>, of index: LogIndex) {
        let last = appended.count - 1
        guard last >= 0, appended[last].index == index, case .messages(let lastOrdinals) = appended[last].source,
            lastOrdinals.upperBound == ordinals.lowerBound,
            UInt64(ordinals.count) <= StreamChunk.offsetLimit - nextOffset
        else { return archive(ordinals, of: index) }
        appended[last].source = .messages(lastOrdinals.lowerBound..<ordinals.upperBound)
        appended[last].chunk.entryCount += ordinals.count
        appended[last].chunk.recordCount += ordinals.count
        nextOffset += UInt64(ordinals.count)
    }

    /// Appends a queue's acknowledged messages to its archive.
    package mutating func archive(_ ordinals: Range<Int>, of index: LogIndex) {
        var chunk = StreamChunk(envelopes: Bytes(), lengths: [])
        (chunk.entryCount, chunk.recordCount) = (ordinals.count, ordinals.count)
        append(chunk, index, .messages(ordinals))
    }

    private mutating func append(_ chunk: StreamChunk, _ index: LogIndex, _ source: StreamAppend.Source) {
        if copying?.hasClientRecords == false {
            reserveOffsets(at: time, index)
            copying?.hasClientRecords = true
        }
        appendChunk(chunk, at: time, index, source)
    }

    private mutating func appendChunk(
        _ chunk: StreamChunk, at time: WallTime, _ index: LogIndex, _ source: StreamAppend.Source
    ) {
        invariant(chunk.recordCount >= 1, "every chunk has at least one offset")
        guard UInt64(chunk.recordCount) <= StreamChunk.offsetLimit - nextOffset else { return }
        var chunk = chunk
        chunk.firstOffset = nextOffset
        chunk.time = time
        chunk.epoch = epoch
        newestTime = newestTime.map { max($0, time) }
        if chunk.format == .gap {
            if chunk.recordCount >= widestGap.count { widestGap = nextOffset..<chunk.endOffset }
            skippedCount += UInt64(chunk.recordCount)
        } else {
            lastChunkOffset = nextOffset
        }
        nextOffset = chunk.endOffset
        appended.append(StreamAppend(chunk: chunk, index: index, source: source))
    }

    /// Applies a command of a session, or of the leader if `session` is nil.
    ///
    /// - Returns: false if a consumer could not join its group because of `ConsumerGroups.memberLimit`, or if a
    ///   restore or a copy has not reached the offset.
    package mutating func apply(_ command: StreamCommand, from session: StreamSessionID?) -> Bool {
        switch (command, session) {
        case (.keepHistory(let isKept), _) where role != .stream:
            role = isKept ? .history : .formerHistory
        case (.trim(let offset), _):
            firstOffset = max(firstOffset, min(offset, nextOffset))
            if !givenUp.isEmpty { givenUp = givenUp.subtracting(OffsetRanges([0..<firstOffset])) }
        case (.giveUp(let offsets), _):
            guard givenUp.ranges.count < StreamState.givenUpRangeLimit else { return false }
            givenUp.insert(offsets.clamped(to: firstOffset..<nextOffset))
        case (.storeOffset(let name, let offset), _):
            // A stored offset names the last message processed, so `firstOffset - 1` is not obsolete yet.
            let floor = evictsObsoleteOffsetsFirst ? max(firstOffset, 1) - 1 : 0
            storedOffsets.set(Bytes(name), to: offset, obsoleteBelow: floor)
        case (.deleteOffset(let name), _): storedOffsets.remove(Bytes(name))
        case (.restore(let offset), _):
            if role == .stream, firstOffset == nextOffset, offset >= nextOffset {
                firstOffset = offset
                nextOffset = offset
                lastChunkOffset = offset
                restoredOffset = offset
                copying = nil
            }
            return restoredOffset.map { $0 >= offset } ?? false
        case (.restoreSequence(let reference, let id), _):
            sequences.set(Bytes(reference), to: max(id, sequences[Bytes(reference)] ?? 0))
        case (.copy(let step), _): return apply(step)
        case (.join(let group, let consumer, let partition), let session?):
            return groups.join(Bytes(group), StreamMember(session: session, consumer: consumer), partition: partition)
        case (.leave(let group, let consumer), let session?):
            groups.leave(Bytes(group)) { $0 == StreamMember(session: session, consumer: consumer) }
        case (.release(let group, let consumer), let session?):
            groups.release(Bytes(group), by: StreamMember(session: session, consumer: consumer))
        default: break
        }
        return true
    }

    package mutating func endSession(_ session: StreamSessionID) { groups.endSession(session) }

    // MARK: Copies

    /// Ignores a chunk that does not continue the copy, so that a repeated request stores nothing twice.
    private mutating func appendCopied(_ chunk: StreamChunk, _ index: LogIndex, _ source: StreamAppend.Source) {
        guard let expectedOffset = copying?.nextOffset, let hasClientRecords = copying?.hasClientRecords,
            expectedOffset < chunk.endOffset,
            chunk.format == .gap ? chunk.firstOffset <= expectedOffset : chunk.firstOffset == expectedOffset
        else { return }
        // Never let the time decrease, because the files are searched by time.
        let sourceTime = max(chunk.time, copying?.time ?? .zero)
        let chunkTime = hasClientRecords ? time : sourceTime
        copying?.nextOffset = chunk.endOffset
        copying?.time = sourceTime
        if chunk.format == .gap {
            if !hasClientRecords { skip(to: chunk.endOffset, at: chunkTime, index) }
            return
        }
        if chunk.firstOffset != nextOffset { reserveOffsets(at: chunkTime, index) }
        appendChunk(chunk, at: chunkTime, index, source)
    }

    /// Skips the offsets that the source of an open copy may still assign to its own records.
    private mutating func reserveOffsets(at time: WallTime, _ index: LogIndex) {
        guard copying?.isOpen == true, copying?.hasSkippedReserve == false else { return }
        copying?.hasSkippedReserve = true
        if StreamCopy.reserve < StreamChunk.offsetLimit - nextOffset {
            skip(to: nextOffset + StreamCopy.reserve, at: time, index)
        }
    }

    private mutating func skip(to offset: UInt64, at time: WallTime, _ index: LogIndex) {
        guard offset > nextOffset else { return }
        // Append a gap chunk. The start can move instead only if the stream is empty and this entry has added nothing.
        guard firstOffset == nextOffset, appended.isEmpty else {
            return appendChunk(StreamChunk(gap: nextOffset..<offset, time: time), at: time, index, .bodies(0..<0))
        }
        skippedCount += offset - nextOffset
        firstOffset = offset
        nextOffset = offset
        lastChunkOffset = offset
    }

    private mutating func apply(_ step: StreamCopyCommand) -> Bool {
        switch step {
        case .begin(let isOpen):
            if copying == nil, firstOffset == nextOffset {
                copying = StreamCopy()
                restoredOffset = nil
            }
            if !isOpen { copying?.close() } else if copying?.hasClientRecords == false { copying?.isOpen = true }
        case .check(let offset): return copying.map { $0.nextOffset >= offset } ?? false
        case .storeOffset(let text, let offset):
            let name = Bytes(text)
            // Ignore the offset if a client has changed it here, or if it could skip messages that the source lacks.
            guard
                copying.map({
                    ($0.hasSkippedReserve || !$0.hasClientRecords) && $0.storedOffsets[name] == storedOffsets[name]
                })
                    == true
            else { break }
            storedOffsets.set(name, to: offset)
            copying?.storedOffsets.set(name, to: offset)
        case .raiseSequence(let reference, let id, let offset):
            guard copying.map({ $0.takesSequences && !$0.hasClientRecords && $0.nextOffset >= offset }) == true else {
                break
            }
            sequences.set(Bytes(reference), to: max(id, sequences[Bytes(reference)] ?? 0))
        case .freezeSequences: copying?.takesSequences = false
        }
        return true
    }

    #if TEST_HOOKS
        package mutating func forgetSequences() { sequences = StreamState(role: role).sequences }
    #endif

    // MARK: Snapshots

    package func encode(into writer: inout ByteWriter) {
        precondition(lastChunkOffset <= nextOffset, "the newest chunk starts after the stream's end")
        let timeFlag = newestTime == nil ? 0 : StreamState.newestTimeFlag
        writer.write(role.rawValue | timeFlag | (givenUp.isEmpty ? 0 : StreamState.givenUpFlag))
        if let newestTime { writer.writeVarint(newestTime.milliseconds) }
        if !givenUp.isEmpty {
            precondition(givenUp.ranges.count <= StreamState.givenUpRangeLimit, "too many ranges for a snapshot")
            writer.writeVarint(UInt64(givenUp.ranges.count))
            for offsets in givenUp.ranges { writer.write(offsets) }
        }
        for offset in [firstOffset, nextOffset, lastChunkOffset] { writer.writeVarint(offset) }
        writer.writeOptionalVarint(restoredOffset)
        storedOffsets.encode(into: &writer)
        sequences.encode(into: &writer)
        groups.encode(into: &writer)
        guard copying != nil || !widestGap.isEmpty else { return }
        writer.write(StreamState.copyMarker)
        for offset in [widestGap.lowerBound, widestGap.upperBound] { writer.writeVarint(offset) }
        writer.write(copying == nil ? 0 : 1 as UInt8)
        copying?.encode(into: &writer)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let roleByte = try reader.read(UInt8.self)
        let flags = StreamState.givenUpFlag | StreamState.newestTimeFlag
        guard let role = Role(rawValue: roleByte & ~flags) else { throw .invalid("stream role") }
        self.role = role
        if roleByte & StreamState.newestTimeFlag != 0 { newestTime = WallTime(milliseconds: try reader.readVarint()) }
        if roleByte & StreamState.givenUpFlag != 0 {
            let count = try reader.readVarint()
            guard count <= UInt64(StreamState.givenUpRangeLimit) else { throw .invalid("number of ranges") }
            for _ in 0..<count { givenUp.insert(try reader.readOffsets()) }
        }
        (firstOffset, nextOffset) = (try reader.readOffset(), try reader.readOffset())
        lastChunkOffset = try reader.readOffset()
        guard max(firstOffset, lastChunkOffset) <= nextOffset else { throw .invalid("stream offsets") }
        restoredOffset = try reader.readOptionalVarint()
        try storedOffsets.restore(from: &reader)
        try sequences.restore(from: &reader)
        try groups.restore(from: &reader)
        guard !reader.isAtEnd else { return }
        guard try reader.read(UInt8.self) == StreamState.copyMarker else { throw .invalid("bytes behind the stream") }
        let (start, end) = (try reader.readOffset(), try reader.readOffset())
        guard start <= end else { throw .invalid("gap of the stream") }
        widestGap = start..<end
        if try reader.readBool() { copying = try StreamCopy(decoding: &reader) }
    }
}
