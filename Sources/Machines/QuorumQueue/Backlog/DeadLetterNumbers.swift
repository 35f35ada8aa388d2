import Primitives

/// Numbers a queue's dead letters and moved messages as they leave, so that their targets recognize a repetition.
struct DeadLetterNumbers: Sendable {
    /// 0 until `skip` is first called.
    var next: UInt64 = 0
    /// The epoch of the last forced recovery, and the queue's first entry in it.
    private(set) var epoch: UInt64 = 0
    private var epochStart = LogIndex.zero
    private static let marker: UInt8 = 0x4E

    /// Leaves a wide gap at the start of a term. A forced recovery can lose the end of the log, and a target would
    /// drop a new letter that had the number of a lost one. The term keeps the numbers apart if the clock does not.
    mutating func skip(at entry: Entry, time: WallTime) {
        let term = entry.term
        if term.rawValue / Term.countPerEpoch > epoch {
            (epoch, epochStart) = (term.rawValue / Term.countPerEpoch, entry.index)
        }
        next = max(next, min(time.milliseconds, 1 << 43) << 20) &+ 1 &+ (term.rawValue &* 0x9E37_79B9_7F4A_7C15) >> 28
    }

    mutating func assign(to letters: inout MessageRun) {
        letters.state.deadLetterOffset = next &- letters.first.rawValue
        next &+= UInt64(letters.count)
    }

    /// Returns nil before state machine version 7.
    mutating func take() -> UInt64? {
        guard next != 0 else { return nil }
        next &+= 1
        return next &- 1
    }

    /// A message from before a forced recovery may have left under another number, in the lost end of the log.
    func countIfRecovered(_ run: MessageRun, in traffic: inout QueueTraffic) {
        if run.first.index < epochStart { traffic.recordUnchecked(Int(run.count)) }
    }

    func encodeSection(into writer: inout ByteWriter) {
        guard epoch != 0 else { return }
        writer.write(DeadLetterNumbers.marker)
        writer.writeVarint(epoch)
        writer.writeVarint(epochStart.rawValue)
    }

    mutating func restoreSection(_ reader: inout ByteReader) throws(DecodingFailure) {
        guard reader.skipMarker(DeadLetterNumbers.marker) else { return }
        epoch = try reader.readVarint()
        epochStart = LogIndex(try reader.readVarint())
        guard epoch != 0 else { throw .invalid("epoch") }
    }
}
