import Primitives

/// Assigns sequence numbers to a queue's outgoing dead letters and moved messages, so that targets can deduplicate.
struct DeadLetterNumbers: Sendable {
    /// The next number to assign; 0 until `skip` is first called.
    var next: UInt64 = 0
    /// The epoch that the last forced recovery began, and the index of the queue's first entry in that epoch.
    private(set) var epoch: UInt64 = 0
    private var epochStart = LogIndex.zero
    private static let marker: UInt8 = 0x4E

    /// Skips far ahead at the start of a term. A forced recovery can lose the end of the log, and a target would drop a
    /// new dead letter that reused a lost one's number. A hash of the term separates the numbers if the clock fails to.
    mutating func skip(at entry: Entry, time: WallTime) {
        let term = entry.term
        if term.rawValue / Term.countPerEpoch > epoch {
            (epoch, epochStart) = (term.rawValue / Term.countPerEpoch, entry.index)
        }
        next = max(next, min(time.milliseconds, 1 << 43) << 20) &+ 1 &+ (term.rawValue &* 0x9E37_79B9_7F4A_7C15) >> 28
    }

    mutating func assign(to deadLetters: inout MessageRun) {
        deadLetters.state.deadLetterOffset = next &- deadLetters.first.rawValue
        next &+= UInt64(deadLetters.count)
    }

    /// Returns the next number, for a moved message; nil before state machine version 7.
    mutating func take() -> UInt64? {
        guard next != 0 else { return nil }
        next &+= 1
        return next &- 1
    }

    /// Counts messages from before a forced recovery as possible duplicates: the lost end of the log may have forwarded
    /// them under other numbers.
    func countPossibleDuplicates(_ run: MessageRun, in traffic: inout QueueTraffic) {
        if run.first.index < epochStart { traffic.recordPossibleDuplicates(Int(run.count)) }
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
