import Primitives

/// The records of one call to `NodeLog.stage`, waiting to be written.
package struct Submission: Sendable {
    var ticket: UInt64
    var records: [LogRecord]
    var byteCount: Int
    /// The precomputed checksums of the Raft entries in this batch; empty if the log writer must compute them.
    var entryChecksums: [UInt32] = []

    package init(ticket: UInt64, records: [LogRecord]) {
        self.ticket = ticket
        self.records = records
        byteCount = records.reduce(0) { $0 + $1.payloadLength + DirectoryItem.singleSize }
        precondition(byteCount <= LogConfiguration.submissionLimit, "submission over the limit")
    }

    /// Whether the records include a vote after term 1. A group in its first election has no clients waiting yet.
    var hasVote: Bool {
        records.contains { if case .hardState(_, let term, _?) = $0 { term > Term(1) } else { false } }
    }

    mutating func computeChecksums() {
        invariant(entryChecksums.isEmpty, "a submission's checksums are computed once")
        for case .entry(let entry) in records { entryChecksums.append(CRC32C.checksum(entry.bytes)) }
    }
}

/// A log frame (a batch of records written with one sync) that has not been assigned a position on disk yet.
struct FrameDraft: Sendable {
    var flags: FrameHeader.Flags
    var directory: Bytes
    var payloads: [Bytes]
    var recordsLength: Int
    /// The results to report after the sync. Entry offsets are relative to the batch until its position is assigned.
    var completions: [LogCompletion]
    /// The frame's records that are not Raft entries, for space accounting. They have no segment yet.
    var controls: [ControlRecord] = []
    /// The records that compaction is moving, each with its old location and its new offset within this batch.
    var copies: [(record: LocatedRecord, offset: Int)] = []
    /// The log's newest segment at the time when compaction chose the records that this batch copies.
    var copiesSelectionSegment: UInt32 = 0

    /// Whether this log frame is empty and serves only to prove to recovery that the previous frame was synced.
    var isOnlySyncMarker: Bool { completions.isEmpty && copies.isEmpty }

    /// Builds a log frame. New records are numbered from `sequence`; those moved by compaction keep their numbers.
    init(
        _ submissions: [Submission], copies batch: RelocationBatch?, flags: FrameHeader.Flags, sequence: inout UInt64
    ) {
        self.flags = flags
        var encoder = DirectoryEncoder()
        directory = Bytes()
        payloads = []
        recordsLength = 0
        completions = []
        completions.reserveCapacity(submissions.count)
        for submission in submissions {
            var locations: [EntryLocation] = []
            locations.reserveCapacity(submission.records.count)
            for record in submission.records {
                add(record, of: submission, sequence: sequence, to: &encoder, locations: &locations)
                sequence += 1
            }
            completions.append(LogCompletion(ticket: submission.ticket, locations: locations))
        }
        if let batch {
            copiesSelectionSegment = batch.selectionSegment
            for copy in batch.records {
                encoder.relocated(copy.record)
                copies.append((copy.record, recordsLength))
                append(copy.payload)
            }
        }
        directory = encoder.finish()
    }

    private mutating func add(
        _ record: LogRecord, of submission: Submission, sequence: UInt64, to encoder: inout DirectoryEncoder,
        locations: inout [EntryLocation]
    ) {
        switch record {
        case .entry(let entry):
            let checksum =
                submission.entryChecksums.isEmpty
                ? CRC32C.checksum(entry.bytes) : submission.entryChecksums[locations.count]
            encoder.entry(entry, sequence: sequence, checksum: checksum)
            locations.append(
                EntryLocation(
                    group: entry.group, index: entry.index, term: entry.term, segment: 0, offset: UInt32(recordsLength),
                    length: UInt32(entry.bytes.count), checksum: checksum))
            append(entry.bytes)
        case .hardState(let group, let term, let vote):
            precondition(vote?.rawValue != 0, "nodes count from 1")
            add(
                ControlRecord(.hardState, sequence, group, index: UInt64(vote?.rawValue ?? 0), term: term), [], &encoder
            )
        case .truncate(let group, let from):
            add(ControlRecord(.truncate, sequence, group, index: from.rawValue), [], &encoder)
        case .groupRemoved(let group, let index):
            add(ControlRecord(.groupRemoved, sequence, group, index: index.rawValue), [], &encoder)
        case .configuration(let group, let bytes):
            add(ControlRecord(.configuration, sequence, group), [bytes], &encoder)
        case .groupCreated(let group, let bytes):
            add(ControlRecord(.groupCreated, sequence, group), [bytes], &encoder)
        case .snapshotChunk(let chunk):
            var control = ControlRecord(
                .snapshotChunk, sequence, chunk.group, index: chunk.index.rawValue, term: chunk.term)
            control.chunkOffset = chunk.offset
            add(control, chunk.payload, &encoder)
        case .snapshotCurrent(let mark):
            add(
                ControlRecord(.snapshotCurrent, sequence, mark.group, index: mark.index.rawValue, term: mark.term),
                [mark.payload], &encoder, replacesLog: mark.replacesLog)
        }
    }

    private mutating func add(
        _ control: ControlRecord, _ parts: [Bytes], _ encoder: inout DirectoryEncoder, replacesLog: Bool = false
    ) {
        var control = control
        control.length = parts.reduce(0) { $0 + $1.count }
        encoder.single(
            control.kind, sequence: control.sequence, group: control.group, index: control.index, term: control.term,
            length: control.length, checksum: parts.reduce(0) { CRC32C.checksum($1, seed: $0) },
            replacesLog: replacesLog)
        controls.append(control)
        for part in parts { append(part) }
    }

    private mutating func append(_ bytes: Bytes) {
        guard !bytes.isEmpty else { return }
        payloads.append(bytes)
        recordsLength += bytes.count
    }
}
