package import Primitives

/// Checks that every reader of a new stream receives consecutive offsets from 0, and that all readers find the same
/// message at the same offset. It remembers only the offsets between the slowest reader and the fastest.
package struct OffsetChecker: Sendable {
    private struct Entry {
        /// Identifies the message; nil if no reader has received this offset.
        var message: UInt64?
        /// The message cannot have been appended before this time.
        var sentAt: Instant
        /// Whether a reader skipped the offset because it had expired, and none has received it.
        var isExpired = false
    }

    /// Limits the memory that one implausible offset can claim.
    private static let maximumJump: UInt64 = 1 << 24
    private static let trimInterval: UInt64 = 1_024
    /// Allows for the coarser clock of the broker.
    private static let clockTolerance = Interval.milliseconds(500)

    private let maxAge: Interval?
    /// Indexed by reader.
    private var nextOffsets: [UInt64]
    /// The offsets just below `end`.
    private var entries = Ring<Entry>()
    private var lastSentAt = Instant.zero
    private var counts = OffsetFindings()

    /// RabbitMQ stores the state of its publishers at the start of each segment, which takes one offset. If this is
    /// set, a reader may skip a single offset; a message that is missing there still counts as lost.
    package var allowsTrackingRecords = false
    /// The offset after the highest one that any reader has received.
    package private(set) var end: UInt64 = 0
    /// The number of offsets that expired before any reader received them.
    package private(set) var expiredUnread: UInt64 = 0

    /// - Parameter maxAge: the stream's retention time. Readers may skip messages that are older.
    package init(readers: Int, maxAge: Interval? = nil) {
        nextOffsets = [UInt64](repeating: 0, count: readers)
        self.maxAge = maxAge
    }

    /// Whether every reader has reached the highest offset that any of them has received.
    package var isCaughtUp: Bool { nextOffsets.allSatisfy { $0 == end } }

    /// The number of messages that all readers together have received.
    package var reads: UInt64 { counts.reads }

    private var firstEntry: UInt64 { end - UInt64(entries.count) }

    /// Records a message that a reader received, and returns whether no reader had received its offset before.
    ///
    /// - Parameter stamp: nil for a corrupt body.
    package mutating func record(
        _ stamp: MessageStamp?, offset: UInt64, reader: Int, now: @autoclosure () -> Instant
    ) -> Bool {
        counts.reads += 1
        let expected = nextOffsets[reader]
        guard offset >= expected else {
            counts.repeats += 1
            recordViolation("reader \(reader) received offset \(offset) after offset \(expected - 1)")
            return false
        }
        if offset > expected {
            let isPlausible = offset <= end + Self.maximumJump
            if offset - expected == 1 && allowsTrackingRecords {
                extend(to: offset, isExpired: false)
            } else if isPlausible && mayHaveExpired(through: offset - 1, now: now()) {
                counts.expired += offset - expected
                extend(to: offset, isExpired: true)
            } else {
                counts.gaps += 1
                recordViolation("reader \(reader) received offset \(offset) instead of offset \(expected)")
                guard isPlausible else { return false }
                extend(to: offset, isExpired: false)
            }
        }
        nextOffsets[reader] = offset + 1
        let message = stamp.map { UInt64($0.publisher) << 40 ^ $0.sequence } ?? .max
        guard offset == end else { return compare(message, at: offset, reader: reader) }
        lastSentAt = stamp?.time ?? lastSentAt
        entries.append(Entry(message: message, sentAt: lastSentAt))
        end += 1
        if end % Self.trimInterval == 0 { trim() }
        return true
    }

    /// Returns the results at the end of a run, when a reader that has not caught up counts as a gap.
    package func findings(now: Instant) -> OffsetFindings {
        var result = counts
        for (reader, next) in nextOffsets.enumerated() where next < end && !mayHaveExpired(through: end - 1, now: now) {
            result.gaps += 1
            result.firstViolation =
                result.firstViolation ?? "reader \(reader) did not receive offsets \(next) to \(end - 1)"
        }
        return result
    }

    private mutating func compare(_ message: UInt64, at offset: UInt64, reader: Int) -> Bool {
        let index = Int(offset - firstEntry)
        guard let knownMessage = entries[index].message else {
            if entries[index].isExpired { expiredUnread -= 1 }
            entries[index].message = message
            return true
        }
        if knownMessage != message {
            counts.mismatches += 1
            recordViolation("reader \(reader) received a different message than another reader at offset \(offset)")
        }
        return false
    }

    private func mayHaveExpired(through offset: UInt64, now: Instant) -> Bool {
        guard let maxAge else { return false }
        let sentAt = offset < end ? entries[Int(offset - firstEntry)].sentAt : lastSentAt
        return now - sentAt + Self.clockTolerance >= maxAge
    }

    private mutating func extend(to offset: UInt64, isExpired: Bool) {
        while end < offset {
            entries.append(Entry(message: nil, sentAt: lastSentAt, isExpired: isExpired))
            if isExpired { expiredUnread += 1 }
            end += 1
        }
    }

    private mutating func trim() {
        let slowest = nextOffsets.min() ?? end
        while firstEntry < slowest { entries.popFirst() }
    }

    private mutating func recordViolation(_ violation: @autoclosure () -> String) {
        if counts.firstViolation == nil { counts.firstViolation = violation() }
    }
}
